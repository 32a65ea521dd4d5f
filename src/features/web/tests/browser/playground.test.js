// The playground of `grapevine dev`.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { until } from "../../../../../clients/javascript/tests/cluster.js";
import { barriers, startBrowser, visit } from "../browser.js";
import { startDev, TOUR } from "../dev.js";

const browser = await startBrowser();
after(() => browser.close());

/** @param {import("node:test").TestContext} context @param {string[]} flags */
async function open(context, ...flags) {
  const dev = await startDev(flags);
  const { page, errors } = await visit(browser, dev.url);
  context.after(() => page.close().then(dev.close));
  const node = (/** @type {number} */ number) => page.getByRole("region", { name: `node-${number}` });
  const click = (/** @type {string} */ name) => page.getByRole("button", { name, exact: true }).click();
  /** @param {number} number @param {string} expected The title, the company, the note and the counter. */
  const shows = (number, expected) =>
    until(async () => {
      const fields = node(number).locator("input:not([placeholder]), output");
      return (await fields.evaluateAll((all) => all.map((/** @type {any} */ input) => input.value).join("|"))) === expected;
    }, `node-${number} shows ${expected}`);
  return { page, errors, node, click, shows };
}

test("the tour splits the cluster and merges it, and a new node gets the result", async (context) => {
  const { page, errors, node, click, shows } = await open(context);
  for (const step of TOUR.slice(0, -1)) await click(step);
  await shows(3, "Pilot||Back in May|13");
  await shows(2, "Captain|Engine Works||12");
  await until(async () => (await page.locator("path.down").count()) === 2, "two links are down");
  const deltas = await page.locator(".delta").count();

  await click("Heal the network");
  for (const number of [1, 2, 3]) {
    await shows(number, "Pilot|Engine Works|Back in May|15");
    for (const text of ['the title "Captain" lost', "anybody out there", "from the sea"])
      await node(number).getByText(text).waitFor();
  }
  await until(async () => (await page.locator(".delta").count()) > deltas, "a delta travels");
  await page.emulateMedia({ reducedMotion: "reduce" });
  assert.deepEqual(await barriers(page), []);
  assert.deepEqual(errors, []);

  await node(1).getByRole("button", { name: "Stop" }).click();
  await node(1).getByText("stopped").waitFor();
  await node(2).getByLabel("Note").fill("Ashore");
  await page.keyboard.press("Enter");
  await node(3).getByRole("button", { name: "Use it" }).click();
  await click("Add a node");
  await node(4).getByText("seed: node-2").waitFor();
  await click("Start");
  for (const number of [1, 4]) await shows(number, "Captain|Engine Works|Ashore|15");
  await page.setViewportSize({ width: 360, height: 700 });
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= 360));
});

test("a sharded cluster shows which nodes hold each key", async (context) => {
  const { page, shows } = await open(context, "--nodes=2", "--replication-factor=1");
  await shows(2, "Analyst|||10");
  await until(async () => (await page.getByText("stored here").count()) === 3, "one owner for each of three keys");
  await page.getByText(/is stored on node-\d\./).waitFor();
});
