// The cluster page of a sharded cluster.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { barriers, openNodesOnPurpose, startBrowser, visit } from "../browser.js";

openNodesOnPurpose();

test("the page draws the partitions of each node, and says which cannot be reached", async (t) => {
  const [cluster, browser] = await Promise.all([Cluster.start(2), startBrowser()]);
  t.after(() => Promise.all([browser.close(), cluster.close()]));
  const [{ url }, second] = cluster.nodes;
  const grapevine = new Grapevine({ nodes: url });
  await grapevine.request("POST", "/v1/cluster/rebalance", { json: { replication_factor: 1 } });
  await until(async () => (await grapevine.cluster.layout()).settled, "the partitions have moved", 60);
  const { members } = await grapevine.cluster.layout();

  const { page, errors } = await visit(browser, `${url}/#/cluster`, { width: 375 });
  await page.getByText("All copies have the same data.").waitFor();
  const strips = page.getByRole("list", { name: "Partitions" }).getByRole("listitem");
  let x = 0;
  for (const { name, owns } of members) {
    const strip = strips.filter({ hasText: name });
    await strip.getByText(`${owns.length} stored`).waitFor();
    const shapes = await strip
      .locator("rect")
      .evaluateAll((all) => all.map((rect) => `${rect.getAttribute("x")}+${rect.getAttribute("width")}`));
    assert.deepEqual(shapes, [`${x}+${owns.length}`]);
    x += owns.length;
  }
  assert.equal(await page.getByRole("link", { name: "node-2" }).getAttribute("href"), `${second.url}/#/cluster`);
  assert.equal(await page.getByRole("link", { name: "API description" }).getAttribute("href"), `${url}/docs`);
  assert((await page.locator("table.members").evaluate((table) => table.scrollWidth)) <= 375);
  assert.deepEqual(errors, []);

  await second.kill();
  await page.getByText(`No copy of ${members[1].owns.length} partitions can be reached`).waitFor({ timeout: 30_000 });
  await strips.filter({ hasText: "node-2" }).getByText("is away").waitFor();
  assert.equal(await page.getByText("The others keep working").count(), 0);
  assert.deepEqual(await barriers(page), []);
  assert((await page.evaluate(() => document.documentElement.scrollWidth)) <= 375);
});
