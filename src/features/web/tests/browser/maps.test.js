// The page edits nested values of maps, and settles their conflicts.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { after, afterEach, test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { barriers, copiedKeys, startBrowser, visit } from "../browser.js";

const cluster = await Cluster.start(1);
after(() => cluster.close());
const browser = await startBrowser();
after(() => browser.close());
// An open page would load each change of the later tests.
afterEach(() => Promise.all(browser.contexts().map((context) => context.close())));
const { url } = cluster.nodes[0];
const { maps, kv, schemas } = new Grapevine({ nodes: [url] });

/**
 * A person with a phone saves the field `checks` without a network. Then `meanwhile` runs, and the network comes back.
 * @param {string} key @param {object} checks @param {() => Promise<unknown>} meanwhile
 */
async function editOffline(key, checks, meanwhile) {
  const person = await visit(browser, `${url}/#/maps/id/${key}`, { width: 360 });
  const { page, context } = person;
  await page.getByLabel("checks", { exact: true }).fill(JSON.stringify(checks, null, 1));
  await until(async () => (await copiedKeys(page)).includes(key), "the map is copied");
  await context.setOffline(true);
  await page.getByRole("button", { name: "Save" }).click();
  await page.getByText("1 edit waits").waitFor({ state: "attached" });
  await meanwhile();
  await context.setOffline(false);
  await page.locator(".conflict").waitFor();
  return person;
}

/** @param {import("../browser.js").Page} page @param {string} text */
const keep = (page, text) => page.locator(".card", { hasText: text }).getByRole("button", { name: "Keep this one" }).click();

test("an edit writes only what the person changed, keeps nulls, and conflicts at its path", async () => {
  await maps.put("van", { owner: { $replace: null }, checks: { brakes: "?", horn: "?", by: null, note: "x", old: 1 } });
  const checks = { horn: "?", brakes: "worn", by: null, note: null, tyres: { spare: null } };
  const { page, errors } = await editOffline("van", checks, () =>
    maps.patch("van", { checks: { brakes: "good", horn: "loud" } }),
  );
  assert.deepEqual(await page.locator(".conflict h3").allInnerTexts(), ["checks › brakes"]);
  assert.equal(await page.getByLabel("owner", { exact: true }).inputValue(), "null");
  await keep(page, "worn");
  await page.locator(".conflict").waitFor({ state: "detached" });
  assert.deepEqual(await maps.get("van"), { owner: null, checks: { ...checks, horn: "loud" } });
  assert.deepEqual(errors, []);
});

test("the edit of a deleted map is found in the list of conflicts, and is kept or dropped", async () => {
  for (const choice of ["worn", "deleted"]) {
    const key = `truck-${choice}`;
    await maps.put(key, { title: "Truck", checks: { brakes: "?" } });
    const { page, errors, show } = await editOffline(key, { brakes: "worn" }, () => maps.delete(key));
    await page.getByText("One person deleted this map").waitFor();
    await page.getByLabel("checks", { exact: true }).waitFor({ state: "detached" });
    await show("maps");
    await page.getByRole("link", { name: /^Conflicts/ }).click();
    await page.getByRole("heading", { name: `${key} · checks › brakes` }).waitFor();
    assert.deepEqual(await barriers(page), []);
    await keep(page, choice);
    await page.getByText("No conflicts").waitFor();
    assert.deepEqual(await maps.get(key), choice === "worn" ? { checks: { brakes: "worn" } } : undefined);
    assert.deepEqual(errors, []);
  }
});

test("a record shows its photos, and never runs a file", async () => {
  const { page, errors, show } = await visit(browser, url);
  const attach = async (/** @type {string} */ name, /** @type {string} */ type, /** @type {Buffer} */ bytes) => {
    const id = crypto.randomUUID();
    const file = `pump/~files/${id}`;
    await kv.put(`${file}/000000`, new Uint8Array(bytes));
    const sha256 = createHash("sha256").update(bytes).digest("hex");
    await maps.patch("pump", { photos: { [id]: { file, name, type, size: bytes.length, sha256 } } });
  };
  await attach("front.png", "image/png", await page.screenshot());
  await attach("plan.svg", "image/svg+xml", Buffer.from("<svg onload='alert(1)'/>"));
  await show("maps/id/pump");
  const widthOf = (/** @type {HTMLImageElement} */ image) => image.naturalWidth;
  await until(() => page.getByAltText("front.png").evaluate(widthOf), "the photo is decoded");
  assert.match(String(await page.getByAltText("plan.svg").getAttribute("src")), /^data:/);
  const [download] = await Promise.all([page.waitForEvent("download"), page.getByRole("button", { name: "plan.svg" }).click()]);
  assert.deepEqual([download.suggestedFilename(), await page.locator(".files img").count()], ["plan.svg", 2]);
  assert.doesNotMatch(await page.locator("main").innerText(), /sha256/);
  assert.deepEqual([await barriers(page), errors], [[], []]);
});

test("a refused record stays in the table and in its form after a reload, until it is corrected", async () => {
  await schemas.put("strict/", { required: ["site"], properties: { site: {}, note: {} } });
  const { page } = await visit(browser, `${url}/#/maps/id/strict%2F1`);
  const save = async (/** @type {string} */ field, /** @type {string} */ text) => {
    await page.getByLabel(field, { exact: true }).fill(text);
    await page.getByRole("button", { name: "Save" }).click();
  };
  await save("note", "leaks");
  await page.getByRole("alert").getByText("is required").waitFor();
  await until(() => page.getByRole("button", { name: "Save" }).isEnabled(), "the form is saved");
  await page.reload();
  await page.getByRole("img", { name: /site is required/ }).waitFor();
  assert.equal(await page.getByLabel("note", { exact: true }).inputValue(), "leaks");
  await save("site", "dock");
  assert.deepEqual(await until(() => maps.get("strict/1"), "the record arrives"), { note: "leaks", site: "dock" });
});

test("a record that could not be loaded has no form", async () => {
  const { page, context } = await visit(browser, "about:blank");
  await context.route(/\/v1\/(maps|changes)/, (route) => route.abort());
  await page.goto(`${url}/#/maps/id/van`);
  await page.locator(".detail").getByRole("alert").waitFor();
  assert.equal(await page.locator("form.record").count(), 0);
});
