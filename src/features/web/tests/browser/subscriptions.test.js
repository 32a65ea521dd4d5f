// A browser allows six connections to a node, so the subscriptions of a client share one.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { startBrowser, visit } from "../browser.js";

test("20 subscriptions use one connection, and requests still work", async (context) => {
  const [cluster, browser] = await Promise.all([Cluster.start(1), startBrowser()]);
  context.after(() => Promise.all([browser.close(), cluster.close()]));
  const { url } = cluster.nodes[0];
  const { page } = await visit(browser, `${url}/client.js`);
  const streams = new Set();
  page.on("request", (request) => /\/v1\/.*(watch|stream)/.test(request.url()) && streams.add(request));
  page.on("requestfinished", (request) => streams.delete(request));
  page.on("requestfailed", (request) => streams.delete(request));
  const app = await page.evaluateHandle(async (url) => {
    /** @type {typeof import("../../../../../clients/javascript/src/client.js")} */
    const { Grapevine } = await import(`${url}/client.js`);
    const client = new Grapevine();
    const names = [..."abcdefghij"];
    const counts = { connected: 0, events: 0 };
    const onState = (/** @type {boolean} */ isConnected) => (counts.connected += isConnected ? 1 : -1);
    const subscriptions = names.flatMap((name, index) => [
      client.watch({ collection: "kv", prefix: name }, () => counts.events++, { onState }),
      client.topics.listen(name, () => counts.events++, { onState, since: index % 2 ? 0 : undefined }),
    ]);
    const write = () =>
      Promise.all(names.flatMap((name) => [client.kv.put(name, ""), client.topics.post(name, { author: "ada", body: "hi" })]));
    return { counts, subscriptions, write };
  }, url);
  const counts = () => app.evaluate((app) => app.counts);
  const setHidden = (/** @type {boolean} */ isHidden) =>
    page.evaluate((value) => {
      Object.defineProperty(document, "hidden", { value, configurable: true });
      document.dispatchEvent(new Event("visibilitychange"));
    }, isHidden);

  await until(async () => (await counts()).connected === 20 && streams.size === 1, "all share one stream");
  await app.evaluate((app) => app.write());
  await until(async () => (await counts()).events >= 20, "each gets its event");

  await setHidden(true);
  await until(() => streams.size === 0, "a hidden page disconnects");
  await app.evaluate((app) => app.write());
  await setHidden(false);
  await until(async () => (await counts()).events >= 40, "each gets the event that it missed");
  assert.deepEqual(await counts(), { connected: 20, events: 40 });

  await app.evaluate((app) => app.subscriptions.forEach((subscription) => subscription.close()));
  await until(() => streams.size === 0, "the stream ends with the last subscription");
});
