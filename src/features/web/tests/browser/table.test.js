// The page shows maps as a table, and edits them and their schema.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { barriers, copiedKeys, extendFormTimeout, startBrowser, visit } from "../browser.js";

/** @typedef {import("../browser.js").Page} Page */

const cluster = await Cluster.start(1);
after(() => cluster.close());
const browser = await startBrowser();
after(() => browser.close());
const { url } = cluster.nodes[0];
const { maps, schemas } = new Grapevine({ nodes: [url] });

const click = (/** @type {Page} */ page, /** @type {string} */ name) => page.getByRole("button", { name, exact: true }).click();
const untilRows = (/** @type {Page} */ page, /** @type {string} */ keys) =>
  until(async () => (await page.locator("[role=rowheader] bdi").allTextContents()).join("") === keys, `the rows are ${keys}`);

/** @param {Page} page @param {string} text */
async function filter(page, text) {
  await page.getByRole("searchbox", { name: "Filter" }).fill(text);
  await page.keyboard.press("Enter");
}

test("the table sorts with and without an index, filters, follows changes, and works offline", async () => {
  await schemas.put("jobs/", { properties: { due: { type: "string" } }, "x-indexes": ["due"] });
  await maps.put("jobs/a", { due: "2027-03", hours: 10, title: "Oil and gas" });
  await maps.put("jobs/b", { due: "2026-01", hours: 30, title: "Oil and gas" });
  await maps.put("jobs/c", { due: "2026-02", hours: 9, title: "Pump" });
  await until(async () => (await schemas.list()).items[0].indexes[0].ready, "the index is ready");
  const { page, context, errors } = await visit(browser, `${url}/#/maps`);
  await click(page, "jobs/");
  await untilRows(page, "abc");
  assert.deepEqual(await page.getByRole("columnheader").allTextContents(), ["Key", "due", "hours", "title", "Changed"]);
  await Promise.all([page.waitForRequest(/order=due/), click(page, "due")]);
  await untilRows(page, "bca");
  await click(page, "due");
  await untilRows(page, "acb");
  await click(page, "hours");
  await untilRows(page, "cab");
  await maps.patch("jobs/b", { hours: 1 });
  await untilRows(page, "bca");

  await filter(page, "oil");
  await page.getByRole("alert").getByText("Compare fields").waitFor();
  await filter(page, 'title="Oil and gas" due<2027');
  await untilRows(page, "b");
  await maps.patch("jobs/b", { title: "Deck" });
  await maps.put("jobs/d", { due: "2026-05", hours: 5, title: "Oil and gas" });
  await untilRows(page, "d");
  await page.reload();
  await untilRows(page, "d");

  await until(async () => (await copiedKeys(page)).includes("jobs/d"), "the maps are copied");
  await context.setOffline(true);
  await filter(page, "hours>=5");
  await untilRows(page, "dca");
  await page.getByText("3 maps").waitFor();
  await page.getByRole("grid").press("End");
  await page.keyboard.press("Enter");
  await page.getByRole("heading", { name: "jobs/a" }).waitFor();
  await page.keyboard.press("Escape");
  await page.locator("[role=grid]:focus").waitFor();
  assert.deepEqual(errors, []);
  await context.close();
});

test("an admin stores a schema, which marks an old map and refuses a bad edit at its field", async () => {
  await maps.put("orders/a", { status: "open", zip: "0150" });
  await maps.put("orders/b", { status: 42, zip: "0150" });
  const properties = { status: { enum: ["open", "done"] }, zip: { type: "string", maxLength: 4 } };
  const { page, context, errors } = await visit(browser, `${url}/#/maps?prefix=orders/`);
  const field = (/** @type {string} */ name) => page.getByLabel(name, { exact: true });
  await untilRows(page, "ab");
  await extendFormTimeout(page);
  await page.getByRole("link", { name: "Schema" }).click();
  await page.getByLabel("JSON Schema").fill(JSON.stringify({ properties, required: ["status", "zip"] }));
  await click(page, "Check the maps");
  await page.getByRole("link", { name: "orders/b" }).waitFor();
  await click(page, "Save");
  await page.getByRole("img", { name: "Invalid" }).click();
  await page.locator("select[aria-invalid=true]").waitFor();
  assert.deepEqual(await barriers(page), []);
  await field("Only invalid").check();
  await untilRows(page, "b");
  await field("status").selectOption("done");
  await click(page, "Save");
  await page.getByText("No map matches").waitFor();
  await page.getByRole("button", { name: "Cancel" }).waitFor({ state: "detached" });

  await page.getByRole("link", { name: "New map" }).click();
  await field("Key").fill("orders/c");
  await page.keyboard.press("Enter");
  await field("status").selectOption("open");
  await field("zip").fill("50030");
  await click(page, "Save");
  await field("zip").and(page.locator("[aria-invalid=true]")).waitFor();
  assert.equal(await field("zip").inputValue(), "50030");
  await field("zip").fill("5003");
  await click(page, "Save");
  assert.deepEqual(await until(() => maps.get("orders/c"), "the map is stored"), { status: "open", zip: "5003" });
  await page.locator(".connection").getByText("not saved").waitFor({ state: "detached" });
  assert.deepEqual(errors, []);
  await context.close();
});

test("all prefixes are offered in pages, and the keys inside them are skipped", async () => {
  const folders = Array.from({ length: 40 }, (_, index) => `many/${10 + index}/`);
  // The first folder alone fills the table, and has keys with the last of all characters.
  const first = Array.from({ length: 520 }, (_, index) => `${folders[0]}${index < 15 ? "\u{10ffff}" : ""}${index}`);
  const others = folders.flatMap((folder) => Array.from({ length: 11 }, (_, index) => `${folder}x${index}`));
  const writes = [...first, ...others, "many/15", "many/z"].map((key) => ({
    collection: "maps",
    op: "put",
    key,
    fields: { n: 1 },
  }));
  const client = new Grapevine({ nodes: [url] });
  await client.request("POST", "/v1/batch", { json: { writes } });
  await assert.rejects(client.request("GET", "/v1/maps", { query: { after: "a", descending: true } }), { status: 400 });

  const { page, context, errors } = await visit(browser, `${url}/#/maps?prefix=many/`);
  const buttons = page.getByRole("navigation", { name: "Prefixes" }).getByRole("button");
  const [skip] = await Promise.all([page.waitForRequest(/after=/), click(page, "Look for more prefixes")]);
  assert.match(skip.url(), /limit=10\b/);
  await buttons.getByText("many/49/").waitFor();
  assert.deepEqual(
    (await buttons.allTextContents()).filter((name) => /^many\/./.test(name)),
    folders,
  );
  await filter(page, "No.=1");
  await page.getByRole("alert").getByText("Compare fields").waitFor();
  assert.deepEqual(errors, []);
  await context.close();
});
