// The page in examples/notes, which has no build step.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { openNodesOnPurpose, startBrowser, untilCached, visit } from "../browser.js";

openNodesOnPurpose();

const EXAMPLE = new URL("../../../../../examples/notes/", import.meta.url);

test("after one visit, the notes open without their servers, and sync later", async (t) => {
  const [cluster, browser] = await Promise.all([Cluster.start(1), startBrowser()]);
  t.after(() => Promise.all([browser.close(), cluster.close()]));
  const [node] = cluster.nodes;
  const site = createServer(async ({ url = "" }, response) => {
    const [name, type] = url.endsWith(".js") ? ["service_worker.js", "text/javascript"] : ["index.html", "text/html"];
    const text = await readFile(new URL(name, EXAMPLE), "utf8");
    response.setHeader("content-type", type).end(text.replace("http://127.0.0.1:7801", node.url));
  });
  await once(site.listen(0, "127.0.0.1").unref(), "listening");
  const { port } = /** @type {import("node:net").AddressInfo} */ (site.address());
  const { page } = await visit(browser, `http://127.0.0.1:${port}/`, { serviceWorkers: "allow" });
  await page.evaluate(async () => void (await navigator.serviceWorker.ready));
  await untilCached(page);

  site.close().closeAllConnections();
  await node.kill();
  await page.reload();
  await page.waitForFunction(() => document.querySelector("form")?.onsubmit);
  await page.getByRole("textbox").fill("Buy oil");
  await page.getByRole("button").dblclick();
  await page.getByRole("textbox").pressSequentially("Horn\nTyres\n");
  await page.getByText("devices: 3").waitFor();
  assert.deepEqual(await page.locator("li").allTextContents(), ["Buy oil (waiting)", "Horn (waiting)", "Tyres (waiting)"]);
  await page.reload();
  await page.getByText("Buy oil (waiting)").waitFor();

  await node.start();
  await page.getByText("Buy oil (saved)").waitFor();
  const client = new Grapevine({ nodes: node.url });
  await until(async () => (await client.counters.get("stats/written"))?.value === 3, "the count arrives");
  assert.equal((await client.maps.list({ prefix: "notes/" })).items.length, 3);
});
