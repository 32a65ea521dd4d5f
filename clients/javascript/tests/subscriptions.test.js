// Subscriptions: every message arrives once, whatever happens to the nodes and the network.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Grapevine } from "../src/client.js";
import { Cluster, Link, until } from "./cluster.js";

/** @param {number} count @param {(cluster: Cluster, links: Link[]) => Promise<void>} run */
async function withNodes(count, run) {
  const cluster = await Cluster.start(count);
  const links = await Promise.all(cluster.nodes.map((node) => Link.to(node.http)));
  await run(cluster, links).finally(() => {
    links.forEach((link) => link.close());
    return cluster.close();
  });
}

test("a subscription gets every message once while its connections break", async () => {
  await withNodes(2, async (cluster, links) => {
    const writer = new Grapevine({ nodes: cluster.nodes.map((node) => node.url) });
    await writer.topics.post("news", { author: "ada", body: "before" });
    const reader = new Grapevine({ nodes: links.map((link) => link.url), timeoutMs: 1_000 });
    /** @type {string[]} */
    const got = [];
    let connected = 0;
    const onState = (/** @type {boolean} */ is) => (connected += Number(is));
    const subscription = reader.topics.listen("news", ({ body }) => got.push(body), { onState });
    await until(() => connected, "the subscription is connected");
    const sent = [];
    for (let number = 0; number < 60; number++) {
      if (number % 10 === 5) links[(number / 5) % 2 ? 0 : 1].set("partitioned");
      if (number % 10 === 9) links.forEach((link) => link.set("open"));
      await writer.topics.post("news", { author: "ada", body: String(number) });
      sent.push(String(number));
    }
    await until(() => got.length >= sent.length, `all messages (${got.length} so far)`);
    assert.deepEqual(got.sort(), sent.sort());
    assert(connected > 1, "no connection broke");
    subscription.close();
  });
});

test("a subscription goes on when its node is killed", async () => {
  await withNodes(3, async (cluster) => {
    const [first, ...others] = cluster.nodes.map((node) => node.url);
    const writer = new Grapevine({ nodes: others });
    const reader = new Grapevine({ nodes: [first, ...others] });
    /** @type {string[]} */
    const got = [];
    const subscription = reader.topics.listen("news", ({ body }) => got.push(body), { since: 0 });
    for (let number = 0; number < 5; number++) await writer.topics.post("news", { author: "ada", body: `${number}` });
    await until(() => got.length === 5, "the first messages");
    await cluster.nodes[0].kill();
    for (let number = 5; number < 10; number++) await writer.topics.post("news", { author: "ada", body: `${number}` });
    await until(() => got.length >= 10, "the messages after the crash");
    assert.deepEqual(got, [..."0123456789"]);
    subscription.close();
  });
});

test("a callback that throws is reported, and gets each change once", async () => {
  await withNodes(1, async (cluster) => {
    const grapevine = new Grapevine({ nodes: cluster.nodes[0].url });
    /** @type {string[]} */
    const errors = [];
    const fail = (/** @type {string} */ message) => {
      throw new Error(message);
    };
    const subscription = grapevine.watch({}, ({ key }) => (key === "b" ? Promise.reject(new Error(key)) : fail(key)), {
      onState: (isConnected) => isConnected && fail("connected"),
      onError: ({ message }) => errors.push(message),
    });
    try {
      await until(() => errors.length, "the subscription is connected");
      for (const key of "abc") await grapevine.kv.put(key, "");
      await until(() => errors.length >= 4, "all changes arrive");
      assert.deepEqual(errors.sort(), ["a", "b", "c", "connected"]);
    } finally {
      subscription.close();
    }
  });
});

test("a subscription without the right to read ends with an error", async () => {
  await withNodes(1, async (cluster) => {
    const grapevine = new Grapevine({ nodes: cluster.nodes[0].url });
    const error = await new Promise((resolve) => grapevine.watch({ collection: "none" }, () => {}, { onError: resolve }));
    assert.equal(error.status, 400);
  });
});

test("a watcher whose position is lost is notified", async (context) => {
  // A node of another cluster does not know the position.
  const other = await Cluster.start(1);
  context.after(() => other.close());
  await withNodes(1, async (_cluster, [link]) => {
    const grapevine = new Grapevine({ nodes: [link.url, other.nodes[0].url] });
    let [connections, changes, gaps, kind] = [0, 0, 0, ""];
    /** @type {import("../src/types.js").SubscriptionOptions[]} */
    const handlers = [{ onError: (error) => (kind = error.kind) }, { onGap: () => gaps++ }];
    for (const handler of handlers) {
      const onState = (/** @type {boolean} */ is) => (connections += Number(is));
      const subscription = grapevine.watch({}, () => changes++, { ...handler, onState });
      context.after(() => subscription.close());
    }
    await until(() => connections === 2, "both are connected");
    await new Grapevine({ nodes: link.url }).kv.put("greeting", "hello");
    await until(() => changes === 2, "both have a position");
    link.set("partitioned");
    await until(() => kind === "gone" && gaps === 1, "one ends, and the other reports a gap");
  });
});
