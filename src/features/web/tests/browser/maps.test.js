// The page edits nested values of maps, and settles their conflicts.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { barriers, copiedKeys, startBrowser, visit } from "../browser.js";

const cluster = await Cluster.start(1);
after(() => cluster.close());
const browser = await startBrowser();
after(() => browser.close());
const { url } = cluster.nodes[0];
const { maps } = new Grapevine({ nodes: [url] });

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
    await show("offline");
    await page.getByText("Somebody has deleted this map").waitFor();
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
