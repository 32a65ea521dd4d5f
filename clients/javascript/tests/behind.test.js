// A copy goes on with a node that lacks writes which the copy has seen.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { after, before, describe, test } from "node:test";
import { Grapevine, uuid } from "../src/client.js";
import { Cluster, later, Playground, program, until } from "./cluster.js";
import { openDevice, retrySetAside, untilSynced, update } from "./device.js";
import { plainValue } from "./dictionary.js";

/** @import { TestContext } from "node:test" */
/** @import { LocalCopy } from "../src/client.js" */

const collections = ["maps", "counters", "kv"];
const addressOf = (/** @type {string} */ url) => ({ http: new URL(url).host });

/** @param {LocalCopy} copy */
async function contents(copy) {
  /** @type {Record<string, unknown>} */
  const all = {};
  for (const collection of collections)
    for (const { key, value } of await copy.list(collection)) all[key.split("/")[1]] = plainValue(collection, value);
  return all;
}

/** Synchronizes until the copy has an entity. @param {LocalCopy} copy @param {string} key */
const untilCopied = (copy, key) =>
  until(async () => (await untilSynced(copy, 60)) && copy.get("maps", key), `the copy has ${key}`, 60);

describe("without a layout", () => {
  /** @type {Playground} */
  let cluster;
  before(async () => {
    cluster = await Playground.start("--token-wait-ms", "50");
  });
  after(() => cluster.close());

  test("a copy receives changes, and no older value replaces a newer one", async (context) => {
    const [ann, bob] = cluster.urls.map((nodes) => new Grapevine({ nodes }));
    const options = { name: uuid(), collections, prefix: "a/" };
    const { copy, client, link, notes } = await openDevice(context, addressOf(cluster.urls[0]), options);
    for (const key of ["newer", "deleted", "both", "doomed"]) await bob.maps.put(`a/${key}`, { x: 0, y: { a: 0, b: 0 } });
    for (const key of ["value", "unset"]) await bob.kv.put(`a/${key}`, "old");
    for (const key of ["count", "sum"]) await bob.counters.increment(`a/${key}`, 10);
    await cluster.heal();
    await cluster.cut("node-1");
    await ann.maps.put("a/newer", { x: 1 });
    await ann.maps.put("a/created", { x: 1 });
    await ann.maps.delete("a/deleted");
    await ann.maps.patch("a/both", { y: { a: 1 } });
    await ann.kv.put("a/value", "new");
    await ann.kv.delete("a/unset");
    for (const key of ["count", "sum"]) await ann.counters.decrement(`a/${key}`, 3);
    await notes.create("own", { text: "own" });
    await copy.batch((batch) => {
      for (const key of ["a/repeated", "a/sum"]) batch.counter(key).increment(100);
    });
    await untilSynced(copy);

    client.addNode(cluster.urls[1]);
    link.set("partitioned");
    await until(() => copy.state.isBehind, "the copy notices it by itself", 60);
    await update(notes, "created", { rank: 2 });
    await untilSynced(copy);
    await bob.maps.patch("a/both", { x: null, y: { b: 2 } });
    await bob.maps.delete("a/doomed");
    await bob.counters.increment("a/sum", 1);
    await copy.counter("a/sum").increment(20);
    await bob.maps.put("a/live", { x: 2 });
    await until(() => copy.get("maps", "a/live"), "a change arrives by itself", 60);
    await untilSynced(copy);
    // Each node has a write of `both` that the other lacks. Only a node can merge them.
    const expected = {
      ...{ newer: { x: 1 }, created: { x: 1, rank: 2 }, both: { x: 0, y: { a: 1, b: 0 } }, live: { x: 2 } },
      ...{ own: { text: "own" }, value: "new", count: 7, repeated: 100, sum: 127 },
    };
    assert.deepEqual(await contents(copy), expected);
    assert.deepEqual(await bob.maps.get("a/own"), { text: "own" });
    copy.close();

    const copies = [];
    for (const prefix of ["a/", "a"]) {
      const reloaded = await openDevice(context, addressOf(cluster.urls[1]), { ...options, prefix });
      assert.deepEqual([reloaded.copy.state.isBehind, reloaded.copy.state.complete], [true, collections]);
      assert.deepEqual(await contents(reloaded.copy), expected, prefix);
      copies.push(reloaded.copy);
    }
    await ann.maps.put("a/unseen", { x: 3 });
    await cluster.heal();
    for (const reloaded of copies) {
      await until(async () => (await untilSynced(reloaded)) && !reloaded.state.isBehind, "the node has caught up");
      const merged = await until(async () => {
        const all = await contents(reloaded);
        return all.repeated === 100 && all.sum === 128 && all;
      }, "the nodes have merged the counts");
      assert.deepEqual(merged, { ...expected, both: { y: { a: 1, b: 2 } }, sum: 128, unseen: { x: 3 } });
      assert.deepEqual(await reloaded.pending(), []);
    }
  });

  /**
   * Returns a copy whose record 1 has a write that its second node lacks, and that node.
   * @param {TestContext} context
   * @param {{ earlier?: object, later?: object }} patches One on the second node, then one on the first.
   */
  async function divergedCopy(context, patches = {}) {
    const prefix = `${uuid()}/`;
    const [first, office] = cluster.urls.map((nodes) => new Grapevine({ nodes }));
    await office.maps.put(`${prefix}1`, { text: "old" });
    await cluster.heal();
    const device = await openDevice(context, addressOf(cluster.urls[0]), { prefix });
    await cluster.cut("node-1");
    context.after(() => cluster.heal());
    if (patches.earlier) await office.maps.patch(`${prefix}1`, { ...patches.earlier }).then(later);
    await first.maps.patch(`${prefix}1`, { title: "only on the first node", ...patches.later });
    await untilSynced(device.copy);
    device.client.addNode(cluster.urls[1]);
    device.link.set("partitioned");
    await until(() => device.copy.state.isBehind, "the copy uses the second node", 60);
    /** The visible value of a field, and then the conflicts. @param {string} field */
    const values = async (field) => {
      await untilSynced(device.copy);
      const { items } = await office.maps.conflicts(`${prefix}1`);
      return [(await office.maps.get(`${prefix}1`))?.[field], ...items.map(({ value }) => value)];
    };
    return { ...device, prefix, office, values, texts: () => values("text") };
  }

  test("a text in a diverged record replaces only the text that the copy shows", async (context) => {
    const { notes, read, prefix, office, texts } = await divergedCopy(context);
    await office.maps.patch(`${prefix}1`, { text: "office" });
    await texts();
    const bob = await openDevice(context, addressOf(cluster.urls[1]), { prefix });
    const form = bob.notes.form(await bob.read());
    await update(notes, "1", { text: "ann" });
    await texts();
    await later();
    await form.save({ text: "bob" });
    await untilSynced(bob.copy);
    assert.deepEqual([await texts(), (await read()).text], [["bob", "ann"], "ann"]);
    await update(notes, "1", { text: "ann again" });
    assert.deepEqual(await texts(), ["ann again", "bob"]);
  });

  test("a save keeps an own earlier text that the record no longer shows", async (context) => {
    const prefix = `${uuid()}/`;
    const office = new Grapevine({ nodes: cluster.urls[1] });
    await office.maps.put(`${prefix}1`, { text: "old" });
    await cluster.heal();
    const open = (/** @type {number} */ node, options = {}) =>
      openDevice(context, addressOf(cluster.urls[node]), { prefix, name: prefix, ...options });
    (await open(1)).copy.close();
    await cluster.cut("node-1");
    // Only the first node gets this text, and the second one refuses its repeat.
    const first = await open(0, { downloadAfter: new Promise(() => {}) });
    await update(first.notes, "1", { text: "too long" });
    await until(() => first.copy.state.waiting === 0, "the text is merged");
    first.copy.close();
    await office.schemas.put(prefix, { properties: { text: { maxLength: 6 } } });
    await office.maps.patch(`${prefix}1`, { rank: 1 });
    const second = await open(1);
    assert.equal((await second.read()).text, "old");
    second.link.set("partitioned");
    await update(second.notes, "1", { text: "new" });
    await cluster.heal();
    second.link.set("open");
    await untilSynced(second.copy);
    await update(second.notes, "1", { text: "newer" });
    await untilSynced(second.copy);
    const { items } = await office.maps.conflicts(`${prefix}1`);
    assert.deepEqual([(await second.read()).text, ...items.map(({ value }) => value)], ["newer", "too long"]);
  });

  test("a save keeps an own conflict that a slow repeat has made later than its winner", async (context) => {
    const prefix = `${uuid()}/`;
    const [first, office] = cluster.urls.map((nodes) => new Grapevine({ nodes }));
    await office.maps.put(`${prefix}1`, { text: "old" });
    await cluster.heal();
    const open = (/** @type {number} */ node) => openDevice(context, addressOf(cluster.urls[node]), { prefix, name: prefix });
    const [before, bob] = [await open(0), await openDevice(context, addressOf(cluster.urls[0]), { prefix })];
    const form = bob.notes.form(await bob.read());
    await cluster.cut("node-1");
    await update(before.notes, "1", { text: "ann" });
    await untilSynced(before.copy);
    await later();
    await form.save({ text: "bob" });
    await untilSynced(bob.copy);
    await untilSynced(before.copy);
    assert.equal((await before.read()).text, "bob");
    before.copy.close();

    // A node takes the time that a request is on its way for a slow clock.
    const realFetch = fetch;
    context.mock.method(globalThis, "fetch", (/** @type {string} */ url, /** @type {RequestInit} */ init) => {
      const { edits } = JSON.parse(String(init?.body ?? "{}"));
      const isRepeat = edits?.[0]?.patch?.text === "ann";
      return realFetch(url, isRepeat ? { ...init, body: JSON.stringify({ now: Date.now() - 60_000, edits }) } : init);
    });
    const after = await open(1);
    await update(after.notes, "1", { text: "ann again" });
    await untilSynced(after.copy);
    await cluster.heal();
    const { items } = await first.maps.conflicts(`${prefix}1`);
    assert.equal((await first.maps.get(`${prefix}1`))?.text, "ann again");
    assert.ok(
      items.some(({ value }) => value === "ann"),
      JSON.stringify(items),
    );
  });

  test("the correction of a refused text in a diverged record erases no unseen text", async (context) => {
    const { copy, notes, read, prefix, office, texts } = await divergedCopy(context);
    await office.schemas.put(prefix, { properties: { text: { maxLength: 6 } } });
    await update(notes, "1", { text: "too long" });
    await untilSynced(copy);
    await office.maps.patch(`${prefix}1`, { text: "office" });
    assert.deepEqual([await texts(), (await read()).text], [["office"], "too long"]);
    await later();
    await update(notes, "1", { text: "ann" });
    assert.deepEqual(await texts(), ["ann", "office"]);
  });

  for (const [kind, parts] of Object.entries({ object: { a: "old" }, text: "old", nothing: null }))
    test(`a correction in an object that has replaced ${kind} erases no unseen text`, async (context) => {
      const { copy, prefix, office, values } = await divergedCopy(context);
      const records = copy.collection(prefix);
      await office.maps.patch(`${prefix}1`, { parts });
      await office.schemas.put(prefix, { properties: { parts: { properties: { b: { maxLength: 6 } } } } });
      await untilSynced(copy);
      await update(records, "1", { parts: { b: "too long" } });
      await untilSynced(copy);
      await office.maps.patch(`${prefix}1`, { parts: { $replace: { b: "office", c: "unseen" } } });
      await untilSynced(copy);
      assert.deepEqual((await records.get("1"))?.parts, { b: "too long" });
      await later();
      await update(records, "1", { parts: { b: "ann", c: "ann" } });
      assert.deepEqual(await values("parts"), [{ b: "ann", c: "ann" }, "office", "unseen"]);
    });

  test("a new object in a diverged record erases no text behind a refused one", async (context) => {
    const { copy, prefix, office, values } = await divergedCopy(context);
    const records = copy.collection(prefix);
    await office.schemas.put(prefix, { properties: { parts: { properties: { b: { maxLength: 6 } } } } });
    await update(records, "1", { parts: { b: "too long" } });
    await untilSynced(copy);
    await office.maps.patch(`${prefix}1`, { parts: { b: "office" } });
    await office.maps.patch(`${prefix}1`, { parts: { a: "unseen" } });
    await untilSynced(copy);
    await later();
    await update(records, "1", { parts: { $replace: { b: "ann" } } });
    // One write has one version. It is older than `a`, so that member stays too.
    assert.deepEqual(await values("parts"), [{ a: "unseen", b: "ann" }, "office"]);
  });

  test("a new object in a diverged record erases no earlier text of the second node", async (context) => {
    const patches = { earlier: { parts: { a: "unseen", b: "office" } }, later: { parts: { b: "first" } } };
    const { copy, prefix, values } = await divergedCopy(context, patches);
    const records = copy.collection(prefix);
    await untilSynced(copy);
    assert.deepEqual((await records.get("1"))?.parts, { b: "first" });
    await update(records, "1", { parts: { $replace: { b: "ann" } } });
    assert.deepEqual(await values("parts"), [{ a: "unseen", b: "ann" }, "office"]);
  });

  for (const count of [4, 1_003])
    test(`a copy recovers when enough of ${count} records are deleted`, async (context) => {
      const other = new Grapevine({ nodes: cluster.urls[0], timeoutMs: 120_000 });
      const prefix = `${count}/`;
      const write = async (/** @type {object} */ operation, first = 0) => {
        const all = Array.from({ length: count }, (_, index) => ({ collection: "kv", key: prefix + index, ...operation }));
        while (all.length > first) await other.request("POST", "/v1/batch", { json: { writes: all.splice(first, 1_000) } });
      };
      await write({ op: "put", text: "x" });
      const options = { name: uuid(), collections: ["maps", "kv"], prefix, maxEntities: 3 };
      const first = await openDevice(context, addressOf(cluster.urls[0]), options);
      assert.deepEqual(first.copy.state.partial, ["kv"]);
      await first.copy.keep("kv", `${prefix}3`, { text: "x" });
      first.copy.close();
      await write({ op: "delete" }, 3);
      const { copy } = await openDevice(context, addressOf(cluster.urls[0]), options);
      assert.deepEqual([copy.state.partial, await contents(copy)], [[], { 0: "x", 1: "x", 2: "x" }]);
    });
});

for (const hasLayout of [false, true])
  test(`a copy outlives a node that never returns, ${hasLayout ? "with" : "without"} a layout`, async (context) => {
    const cluster = await Cluster.start(2);
    context.after(() => cluster.close());
    const [survivor, doomed] = cluster.nodes;
    const run = (/** @type {string[]} */ ...command) =>
      execFileSync(program, ["cluster", ...command, "--node", survivor.url], { stdio: "pipe" });
    if (hasLayout) run("rebalance", "--replication-factor", "2", "--yes");
    const put = (/** @type {{ url: string }} */ { url }, /** @type {string} */ key, /** @type {string} */ text) => {
      const attempt = () =>
        new Grapevine({ nodes: url }).maps.put(key, { text }).then(
          () => true,
          () => false,
        );
      return until(attempt, `${key} is written`, 60);
    };
    await put(survivor, "a/newer", "old");
    run("wait");
    await survivor.kill();
    await put(doomed, "a/newer", "new");
    const { copy, client, notes, link } = await openDevice(context, doomed, { prefix: "a/", isOffline: true });
    link.set("open");
    await notes.create("own", { text: "own" });
    await untilSynced(copy, 60);
    await doomed.kill();
    await survivor.start(["--token-wait-ms", "50"]);
    client.addNode(survivor.url);

    await put(survivor, "a/later", "later");
    await untilCopied(copy, "a/later");
    assert(copy.state.isBehind);
    const expected = { newer: { text: "new" }, own: { text: "own" }, later: { text: "later" } };
    assert.deepEqual(await contents(copy), expected);

    run("forget", doomed.name);
    await until(async () => (await untilSynced(copy, 60)) && copy.state.setAside, "the loss is known", 60);
    await retrySetAside(copy);
    await untilSynced(copy);
    assert.deepEqual([copy.state.isBehind, await contents(copy)], [false, expected]);
  });
