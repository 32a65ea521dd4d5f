// The page does not round numbers.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { startBrowser, visit } from "../browser.js";

test("an edit keeps the digits of the numbers beside it", async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.close());
  const browser = await startBrowser();
  t.after(() => browser.close());
  const { url } = cluster.nodes[0];
  const grapevine = new Grapevine({ nodes: [url] });
  await grapevine.maps.put("order", { ids: [2n ** 64n - 1n, "old"] });
  const json = '{"id":123456789012345678901,"prices":[1.0,-0,1e400]}';
  await grapevine.kv.put("order", json, { type: "application/json" });

  const { page, errors } = await visit(browser, `${url}/#/maps/id/order`);
  const ids = page.getByLabel("ids", { exact: true });
  await ids.fill((await ids.inputValue()).replace("old", "new"));
  await page.getByRole("button", { name: "Save" }).click();
  await until(
    async () => /** @type {{ ids: unknown[] }} */ (await grapevine.maps.get("order"))?.ids[1] === "new",
    "the edit is stored",
  );
  assert.deepEqual(await grapevine.maps.get("order"), { ids: [2n ** 64n - 1n, "new"] });

  await page.getByRole("button", { name: "Cancel" }).waitFor({ state: "detached" });
  await page.getByLabel("New field").fill("large");
  await page.getByLabel("Value").fill("123456789012345678901");
  await page.keyboard.press("Enter");
  await until(async () => (await grapevine.maps.get("order"))?.large === "123456789012345678901", "it is stored as a text");
  assert.deepEqual(errors, []);

  const { page: keys } = await visit(browser, `${url}/#/keys/id/order`);
  await keys.getByRole("button", { name: "Format" }).click();
  const formatted = await keys.locator("textarea").inputValue();
  assert.notEqual(formatted, json);
  assert.equal(formatted.replace(/\s/g, ""), json);
});
