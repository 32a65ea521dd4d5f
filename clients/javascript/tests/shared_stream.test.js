// The subscriptions of a client share one stream, and do not disturb each other.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Grapevine } from "../src/client.js";
import { Cluster, Link, until } from "./cluster.js";

/** @import { TestContext } from "node:test" */
/** @import { Schemas, SubscriptionOptions } from "../src/client.js" */

const numbers = (/** @type {number} */ count) => Array.from({ length: count }, (_, index) => String(index));

/** Starts nodes, a writer at the last one, and a reader behind links. @param {TestContext} context */
async function setUp(context, count = 1) {
  const cluster = await Cluster.start(count);
  const links = await Promise.all(cluster.nodes.map((node) => Link.to(node.http)));
  context.after(() => Promise.all([cluster, ...links].map((part) => part.close())));
  const writer = new Grapevine({ nodes: cluster.nodes[count - 1].url });
  const reader = new Grapevine({ nodes: links.map((link) => link.url), rounds: 1 });
  /**
   * Subscribes to a topic or to changes, and records the calls.
   * @param {string | Parameters<Grapevine["watch"]>[0]} subject
   * @param {SubscriptionOptions & { since?: number }} [extra]
   */
  const follow = (subject, extra) => {
    const log = {
      events: /** @type {string[]} */ ([]),
      errors: /** @type {number[]} */ ([]),
      states: /** @type {boolean[]} */ ([]),
    };
    /** @type {SubscriptionOptions} */
    const options = { onState: (state) => log.states.push(state), onError: ({ status }) => log.errors.push(status), ...extra };
    const subscription =
      typeof subject === "string"
        ? reader.topics.listen(subject, ({ body }) => log.events.push(body), options)
        : reader.watch(subject, ({ key }) => log.events.push(key), options);
    context.after(() => subscription.close());
    // This is less than the period of heartbeats.
    const connected = () => until(() => log.states.at(-1), "the subscription is connected", 12);
    const expect = async (/** @type {string[]} */ expected) => {
      await until(() => log.events.length >= expected.length, `${JSON.stringify(subject)} gets its events`);
      assert.deepEqual(log.events, expected);
    };
    return { ...log, subscription, connected, expect };
  };
  const post = (/** @type {string} */ body, topic = "news") => writer.topics.post(topic, { author: "ada", body });
  return { cluster, links, writer, reader, follow, post };
}

test("each subscription begins at its own start, and the others notice nothing", async (context) => {
  const { writer, follow, post } = await setUp(context);
  /** @type {Schemas["ChangesPage"]} */
  const { token } = await writer.request("GET", "/v1/changes");
  await Promise.all([writer.kv.put("a1", ""), post("1")]);
  const first = [follow({ collection: "kv" }), follow("news")];
  for (const { connected } of first) await connected();
  await Promise.all([writer.kv.put("b2", ""), post("2"), post("other", "newsletter")]);
  await first[0].expect(["b2"]);
  const second = [follow({ prefix: "a", since: token }), follow("news", { since: 0 }), follow({ prefix: "b" }), follow("news")];
  for (const { connected } of second) await connected();
  await writer.topics.configure("news", { retain_count: 100 });
  await writer.kv.put("a3", "");
  await Promise.all([writer.kv.put("b3", ""), post("3")]);
  const expected = ["b2 a3 b3", "2 3", "a1 a3", "1 2 3", "b3", "3"];
  for (const [index, { expect, states }] of [...first, ...second].entries()) {
    await expect(expected[index].split(" "));
    assert.deepEqual(states, [true]);
  }
});

for (const hasLayout of [false, true])
  test(`nothing is lost while subscriptions come and go and nodes fail, ${hasLayout ? "with" : "without"} a layout`, async (context) => {
    const { links, writer, follow, post } = await setUp(context, 2);
    if (hasLayout) {
      await writer.request("POST", "/v1/cluster/rebalance", { json: { replication_factor: 1 } });
      await until(async () => (await writer.cluster.layout()).settled, "the layout is settled", 60);
    }
    const keys = follow({ collection: "kv" });
    const listeners = [follow("news")];
    await Promise.all([keys.connected(), listeners[0].connected()]);
    for (let number = 0; number < 60; number++) {
      const passing = follow({ collection: "maps", prefix: `${number}` });
      if (number % 7 === 0) listeners.push(follow("news", { since: 0 }));
      if (number % 10 === 0) links.forEach((link, index) => link.set((number / 10) % 2 === index ? "partitioned" : "open"));
      await Promise.all([post(`${number}`), writer.kv.put(`${number}`, ""), number % 5 === 4 && passing.connected()]);
      passing.subscription.close();
    }
    for (const { expect } of listeners) await expect(numbers(60));
    await until(() => new Set(keys.events).size === 60, "all keys arrive");
  });

test("a wrong or forbidden subscription ends alone", async (context) => {
  const { writer, reader, follow, post } = await setUp(context);
  reader.token = writer.token = (await writer.tokens.createFirst()).token;
  const allowed = follow("news");
  const narrowed = [follow("secret"), follow({ collection: "kv" })];
  for (const { connected } of [allowed, ...narrowed]) await connected();
  reader.token = (await writer.tokens.create({ role: "read", collection: "topics", prefix: "news*" })).token;
  const refused = [...narrowed, follow("other", { since: 0 }), follow({ collection: "none" }), follow({ since: "wrong" })];
  await post("1");
  await until(() => refused.every(({ subscription }) => subscription.isClosed), "they end");
  assert.deepEqual(
    refused.flatMap(({ errors }) => errors),
    [403, 403, 403, 400, 400],
  );
  await post("2");
  await allowed.expect(["1", "2"]);
  assert.deepEqual(allowed.errors, []);
});

test("an expired token is reported, and a new one continues without a gap", async (context) => {
  const { writer, reader, follow, post } = await setUp(context);
  reader.token = writer.token = (await writer.tokens.createFirst()).token;
  const all = [follow("news"), follow({ collection: "kv" })];
  for (const { connected } of all) await connected();
  reader.token = (await writer.tokens.create({ role: "read", expires_in: 2 })).token;
  await Promise.all([post("1"), writer.kv.put("1", "")]);
  await until(() => all.every(({ errors }) => errors.length), "both report the token");
  await Promise.all([post("2"), writer.kv.put("2", "")]);
  reader.token = writer.token;
  for (const { expect, errors } of all) {
    await expect(["1", "2"]);
    assert.deepEqual(errors, [401]);
  }
});

test("after a lost position, a topic continues from its last message", async (context) => {
  const { links, reader, follow, post } = await setUp(context);
  // A node of another cluster does not know the position.
  const other = await setUp(context);
  reader.addNode(other.links[0].url);
  const news = follow("news");
  const keys = follow({ collection: "kv" }, { onGap: () => other.writer.kv.put("after the gap", "") });
  for (const { connected } of [news, keys]) await connected();
  await post("1");
  await news.expect(["1"]);
  await other.post("2");
  links[0].set("partitioned");
  await news.expect(["1", "2"]);
  await keys.expect(["after the gap"]);
});

test("a client has more subscriptions than a request has filters", async (context) => {
  const { writer, follow } = await setUp(context);
  const keys = numbers(150).map((number) => `🍇${number}/`);
  const all = keys.map((prefix) => follow({ collection: "kv", prefix }));
  for (const { connected } of all) await connected();
  await Promise.all(keys.map((key) => writer.kv.put(key, "")));
  for (const [index, { expect }] of all.entries()) await expect([keys[index]]);
});

test("a token function renews the stream, and its failures are reported", async (context) => {
  const { writer, post } = await setUp(context);
  writer.token = (await writer.tokens.createFirst()).token;
  let calls = 0;
  /** @type {() => Promise<string>} */
  let getToken = () => Promise.reject(new Error("no login"));
  const reader = new Grapevine({ nodes: writer.nodes, token: () => getToken() });
  /** @type {unknown[]} */
  const log = [];
  const onError = (/** @type {import("../src/client.js").GrapevineError} */ error) => log.push(error.status ?? error.message);
  const subscription = reader.topics.listen("news", ({ body }) => log.push(body), { since: 0, onError });
  context.after(() => subscription.close());
  await until(() => log.includes("no login"), "the error of the function is reported");
  getToken = async () => `wrong-${calls++}`;
  await until(() => log.includes(401), "the refusal is reported");
  assert(calls < 10, `${calls} tokens were tried`);
  getToken = async () => writer.token;
  await post("1");
  await until(() => log.includes("1"), "the message arrives");
});
