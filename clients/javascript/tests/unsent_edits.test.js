// A copy loses no edit, takes none that it cannot send, and has all data of its prefix.
import "fake-indexeddb/auto";
import assert from "node:assert/strict";
import { after, before, beforeEach, test } from "node:test";
import { Grapevine, LocalCopy, uuid } from "../src/client.js";
import { openDatabase } from "../src/copy/database.js";
import { Cluster, Link, ReverseProxy, until } from "./cluster.js";
import { editCurrent, refusals, untilSynced, update } from "./device.js";

const DAY_MS = 86_400_000;

/** @type {Cluster} */
let cluster;
/** @type {Link} */
let link;
/** @type {Grapevine} */
let direct;
/** @type {LocalCopy[]} */
const copies = [];

before(async () => {
  cluster = await Cluster.start(1);
  link = await Link.to(cluster.nodes[0].http);
  direct = new Grapevine({ nodes: cluster.nodes[0].url });
});
beforeEach(() => {
  for (const copy of copies.splice(0)) copy.close();
  link.set("open");
});
after(async () => {
  for (const copy of copies) copy.close();
  link.close();
  await cluster.close();
});

async function open(options = {}, nodes = link.url) {
  // Just after a partition, the first attempt can get a closed connection from the pool of `fetch`.
  const copy = await LocalCopy.open(new Grapevine({ nodes, rounds: 2 }), { name: uuid(), ...options });
  copies.push(copy);
  return copy;
}

/**
 * Makes the edits of an offline copy older.
 * @param {LocalCopy} copy @param {string} name @param {number[]} days The age of each edit.
 */
const age = (copy, name, days) =>
  changeEdits(copy, name, (index) => ({ at: new Date(Date.now() - days[index] * DAY_MS).toISOString() }));

/** @param {LocalCopy} copy It is offline. @param {string} name @param {(index: number) => object} changesOf */
async function changeEdits(copy, name, changesOf) {
  const database = await openDatabase(name);
  await database.write(["edits"], async ({ edits }) => {
    for (const [index, edit] of (await edits.list()).entries()) edits.put({ ...edit, ...changesOf(index) });
  });
  database.close();
  // A background upload may have read the old rows. It must fail before the link opens.
  await assert.rejects(copy.sync());
}

test("an edit of a key-value keeps its time if the edit before it has lost", async () => {
  for (const isLatest of [false, true]) {
    const key = uuid();
    const copy = await open({ name: key, collections: ["kv"], prefix: key });
    await copy.sync();
    link.set("partitioned");
    await copy.edit({ collection: "kv", key, op: "put", text: "first" });
    await changeEdits(copy, key, () => ({ state: "sent", first_sent: Date.now() }));
    await copy.edit({ collection: "kv", key, op: "put", text: "second" }, await copy.get("kv", key));
    await age(copy, key, [9, isLatest ? 1 : 5]);
    const office = { id: uuid(), at: Date.now() - 3 * DAY_MS, collection: "kv", key, op: "put", text: "office" };
    await direct.request("POST", "/v1/merge", { json: { now: Date.now(), edits: [office] } });
    link.set("open");
    await untilSynced(copy);
    assert.equal(await (await direct.kv.get(key))?.text(), isLatest ? "second" : "office");
    assert.deepEqual(await refusals(copy), isLatest ? [] : ["lost"]);
    await direct.kv.delete(key);
  }
});

test("an edit of a map that somebody has deleted is a conflict, also after a lost response", async () => {
  for (const state of /** @type {const} */ (["open", "deaf"])) {
    const key = uuid();
    await direct.maps.put(key, { title: "Van", checks: { horn: false } });
    const copy = await open({ collections: ["maps"], prefix: key });
    await copy.sync();
    link.set("partitioned");
    await direct.maps.delete(key);
    await copy.edit({ collection: "maps", key, op: "patch", patch: { checks: { horn: true } } });
    await assert.rejects(copy.sync());
    link.set(state);
    await until(
      () =>
        copy
          .sync()
          .catch(() => {})
          .then(() => direct.maps.conflicts(key))
          .then(
            ({ items }) => items.length,
            () => 0,
          ),
      "the edit arrives",
    );
    link.set("open");
    await copy.sync();
    const [{ path }] = (await direct.maps.conflicts(key)).items;
    assert.deepEqual([path, await copy.get("maps", key)], [["checks", "horn"], undefined]);
  }
});

test("a patch keeps the other fields, whatever is given as the value that was read", async () => {
  const key = uuid();
  await direct.maps.put(key, { title: "Van", checks: { horn: true } });
  const copy = await open({ collections: ["maps"], prefix: key });
  await copy.sync();
  const { fields, version } = (await copy.get("maps", key)) ?? assert.fail();
  for (const read of [fields, { version }])
    await copy.edit({ collection: "maps", key, op: "patch", patch: { checks: { oil: 1 } } }, read);
  await copy.sync();
  assert.deepEqual((await copy.get("maps", key))?.fields, { title: "Van", checks: { horn: true, oil: 1 } });
});

test("edits of any age arrive by themselves, with their own times", async () => {
  const read = await direct.contacts.put("bo", { name: "Bo" });
  link.set("partitioned");
  const copy = await open({ name: "old" });
  await copy.edit({ collection: "contacts", key: "old", op: "create", contact: { name: "Ida Holm" } });
  await copy.edit({ collection: "contacts", key: "bo", op: "patch", patch: { title: "Mine" } }, read);
  await copy.counter("old").increment(5);
  await age(copy, "old", [400, 100, 31]);
  await direct.contacts.patch("bo", { title: "Theirs" });
  link.set("open");
  await copy.sync();
  const [{ value, shown }] = (await direct.contacts.conflicts("bo")).items;
  assert.deepEqual([value, shown.value, await copy.pending()], ["Mine", "Theirs", []]);
  assert.deepEqual([(await direct.contacts.get("old")).name, (await direct.counters.get("old")).value], ["Ida Holm", 5]);
});

test("a copy that has heard nothing lately sends no edit into a dead line", async (context) => {
  const copy = await open();
  await copy.sync();
  context.mock.timers.enable({ apis: ["Date"], now: Date.now() + 60_000 });
  /** @type {string[]} */
  const methods = [];
  context.mock.method(globalThis, "fetch", async (/** @type {any[]} */ ...[, { method }]) => {
    methods.push(method);
    throw new TypeError("the network is down");
  });
  await copy.counter(uuid()).increment(1);
  await assert.rejects(copy.sync());
  assert.deepEqual([methods.includes("POST"), (await copy.pending())[0].edits[0].state], [false, "waiting"]);
});

test("an old repeat holds back only its batch and the edits that need its creation, and never counts twice", async () => {
  const prefix = `${uuid()}/`;
  await direct.maps.put(`${prefix}board`, { title: "Board" });
  const copy = await open({ name: prefix, prefix, collections: ["maps", "counters"] });
  await copy.sync();
  link.set("partitioned");
  await assert.rejects(copy.sync());
  const records = copy.collection(prefix);
  const board = (await records.get("board")) ?? assert.fail();
  await copy.batch((batch) => {
    batch.create(records, "card", { text: "new" });
    batch.save(records.form(board), { top: "card" });
    batch.counter(`${prefix}cards`).increment(1);
  });
  await changeEdits(copy, prefix, () => ({ state: "sent", first_sent: Date.now() - 31 * DAY_MS }));
  await update(records, "card", { done: true });
  await update(records, "board", { title: "Plan" });
  link.set("open");
  await copy.sync();
  const pending = async () =>
    (await copy.pending()).map(({ key, edits, refusal }) => [
      key.slice(prefix.length),
      edits.length,
      refusal?.kind,
      refusal?.mayHaveArrived,
    ]);
  assert.deepEqual(await pending(), [
    ["card", 2, "too_old", true],
    ["board", 1, "too_old", true],
    ["cards", 1, "too_old", true],
  ]);
  const read = () => Promise.all(["board", "card"].map((id) => direct.maps.get(prefix + id)));
  assert.deepEqual(await read(), [{ title: "Plan" }, undefined]);

  await copy.retry((await copy.pending())[1]);
  await copy.sync();
  assert.deepEqual(await read(), [
    { title: "Plan", top: "card" },
    { text: "new", done: true },
  ]);
  assert.deepEqual([await pending(), (await direct.counters.get(`${prefix}cards`)).value], [[["cards", 1, "too_old", true]], 0]);
});

test("the retry of old repeats hides no value that the same device has stored since", async () => {
  const key = uuid();
  link.set("partitioned");
  const copy = await open({ name: key, prefix: key, collections: ["kv"] });
  for (const text of ["first", "second", "last"]) {
    await copy.edit({ collection: "kv", key, op: "put", text });
    if (text === "last") break;
    const sentMs = Date.now() - 31 * DAY_MS;
    await changeEdits(copy, key, () => ({ state: "sent", at: new Date(sentMs).toISOString(), first_sent: sentMs }));
  }
  link.set("open");
  await copy.sync();
  for (const change of await copy.pending()) await copy.retry(change);
  await copy.sync();
  assert.deepEqual([await (await direct.kv.get(key))?.text(), await refusals(copy)], ["last", ["lost"]]);
  // A later test reads all key-values.
  await direct.kv.delete(key);
});

test("the edits of 0.7.0 have their own time as their age if it has sent them, and its refusals stay", async () => {
  const read = await direct.contacts.put("cy", { name: "Cy" });
  link.set("partitioned");
  const copy = await open({ name: "0.7.0" });
  await copy.edit({ collection: "contacts", key: "cy", op: "patch", patch: { title: "Mine" } }, read);
  for (const key of ["refused", "sent", "unsent"]) await copy.counter(key).increment(1);
  await age(copy, "0.7.0", [40, 40, 40, 40]);
  const refusal = { kind: "too_old", reason: "too old", key: "", errors: [], mayHaveArrived: false };
  const failed = { state: "failed", refusal };
  await changeEdits(copy, "0.7.0", (index) => [{ ...failed, mayHaveArrived: true }, failed, { state: "sent" }, {}][index]);
  await direct.contacts.patch("cy", { title: "Theirs" });
  link.set("open");
  await copy.sync();
  const counts = () => Promise.all(["refused", "sent", "unsent"].map(async (key) => (await direct.counters.get(key)).value));
  assert.deepEqual([await refusals(copy), await counts()], [Array(3).fill("too_old"), [0, 0, 1]]);
  for (const change of await copy.pending()) await copy.retry(change);
  await copy.sync();
  const [{ value, shown }] = (await direct.contacts.conflicts("cy")).items;
  assert.deepEqual([value, shown.value, await refusals(copy), await counts()], ["Mine", "Theirs", ["too_old"], [1, 0, 1]]);
});

test("all rejected edits stay, however many there are", async () => {
  link.set("partitioned");
  const copy = await open();
  for (let number = 0; number < 210; number++)
    await copy.edit({ collection: "contacts", key: `c${number}`, op: "create", contact: { name: "A", birthday: "1990-25-04" } });
  await assert.rejects(copy.sync());
  link.set("open");
  await copy.sync();
  assert.deepEqual(await refusals(copy), Array(210).fill("rejected"));
  await editCurrent(copy, { collection: "contacts", key: "c0", op: "patch", patch: { birthday: "1990-04-25" } });
  await copy.sync();
  assert.deepEqual([(await direct.contacts.get("c0")).birthday, copy.state.refused], ["1990-04-25", 209]);
});

test("a value comes back as it was sent, directly and as an offline edit", async () => {
  const copy = await open();
  const integers = [2n ** 64n - 1n, -(2n ** 63n), 2n ** 53n + 1n, 2 ** 53 - 1];
  const doubles = [-0, 2 ** 60, 1e20, 97.45424510282939, 5e-324, Number.MAX_VALUE];
  const texts = ["\u00017", "\u0001x", "\\", '"value":12345678901234567890,'];
  const fields = { value: integers[0], nested: { integers, doubles, texts } };
  assert.deepEqual(await direct.maps.put("exact", fields), fields);
  for (const value of [...integers, ...doubles]) assert.equal((await direct.maps.patch("exact", { one: value })).one, value);
  assert.equal((await direct.maps.add("exact", "sum", -0)).value, 0);
  await copy.edit({ collection: "maps", key: "exact offline", op: "patch", patch: fields });
  await copy.sync();
  assert.deepEqual(await direct.maps.get("exact offline"), fields);
  assert.deepEqual((await copy.get("maps", "exact"))?.fields.nested, fields.nested);
});

test("values that cannot be stored are refused at the call", async () => {
  const copy = await open();
  /** @type {any} */
  const cycle = {};
  cycle.self = cycle;
  const values = [
    2n ** 64n,
    NaN,
    Infinity,
    () => 1,
    Symbol(),
    new Map(),
    new Set(),
    new Blob([]),
    new Uint8Array(1),
    new Date(NaN),
  ];
  for (const value of [...values, cycle, [undefined], { deep: [-(2n ** 63n) - 1n] }, "\ud800", { "\ud800": 1 }]) {
    await assert.rejects(copy.edit({ collection: "maps", key: "m", op: "patch", patch: { value } }), TypeError);
    await assert.rejects(direct.maps.patch("m", { value }), TypeError);
  }
  /** @type {any[]} */
  const edits = [
    ...[2n ** 64n, 1.5, "1"].map((by) => ({ collection: "counters", key: "c", op: "increment", by })),
    { collection: "kv", key: "k", op: "put", text: 1 },
    { collection: "kv", key: 1, op: "delete" },
    { collection: "sets", key: "s", op: "patch", patch: { add: [] } },
    { collection: "maps", key: "m", op: "put" },
    undefined,
  ];
  for (const edit of edits) await assert.rejects(copy.edit(edit), TypeError);
  await assert.rejects(direct.kv.put("k", /** @type {any} */ ({ a: 1 })), TypeError);
  await assert.rejects(direct.kv.put("k", "\ud800"), TypeError);
  await copy.edit({ collection: "maps", key: "m", op: "patch", patch: { day: new Date(0), absent: undefined, text: "😀" } });
  await copy.sync();
  assert.deepEqual(await direct.maps.get("m"), { day: "1970-01-01T00:00:00.000Z", text: "😀" });
  assert.deepEqual([copy.state.waiting, copy.state.refused], [0, 0]);
});

test("a copy that is opened with another prefix has exactly the data of that prefix", async () => {
  for (const key of ["p/a/1", "p/a/2", "p/b/1", "q/1"]) await direct.kv.put(key, "x");
  const keysOf = async (/** @type {string} */ prefix, maxEntities = 10) => {
    const copy = await open({ name: "prefixes", collections: ["kv"], prefix, maxEntities });
    await copy.sync();
    const keys = (await copy.list("kv")).map(({ key }) => key);
    copy.close();
    return keys;
  };
  assert.deepEqual(await keysOf("p/a/"), ["p/a/1", "p/a/2"]);
  assert.deepEqual(await keysOf("p/"), ["p/a/1", "p/a/2", "p/b/1"]);
  assert.deepEqual(await keysOf("q/"), ["q/1"]);
  await direct.kv.delete("p/a/1");
  assert.deepEqual(await keysOf("p/a/"), ["p/a/2"]);
  assert.deepEqual(await keysOf("", 2), []);
  assert.deepEqual(await keysOf("p/", 2), ["p/a/2", "p/b/1"]);
  assert.deepEqual(await keysOf(""), ["p/a/2", "p/b/1", "q/1"]);
});

test("a cleared copy has no data, but the edits that are not sent", async () => {
  await direct.contacts.put("secret", { name: "Secret" });
  const copy = await open({ name: "cleared" });
  await copy.edit({ collection: "contacts", key: "nobody", op: "patch", patch: { title: "Rejected" } });
  await copy.sync();
  link.set("partitioned");
  await copy.edit({ collection: "contacts", key: "secret", op: "patch", patch: { title: "Waits" } });
  await assert.rejects(copy.sync());
  await copy.clear();
  link.set("open");
  await copy.sync();
  assert.deepEqual([await copy.list("contacts"), copy.state.waiting, copy.state.refused], [[], 1, 1]);
  const reopened = await open({ name: "cleared" });
  await reopened.sync();
  const { name, title } = (await reopened.get("contacts", "secret")) ?? assert.fail();
  assert.deepEqual([name, title], ["Secret", "Waits"]);
});

test("the error of a proxy means that no node is reachable", async (context) => {
  const proxy = await ReverseProxy.to(cluster.nodes[0].http);
  context.after(() => proxy.close());
  const client = new Grapevine({ nodes: proxy.url, rounds: 1 });
  const copy = await open({}, proxy.url);
  for (const status of [502, 503, 504, 404]) {
    proxy.set(status);
    await assert.rejects(client.kv.get("k"), { kind: "unreachable" });
    await assert.rejects(client.counters.reset("c"), { kind: "unreachable", mayHaveHappened: false });
    await copy.edit({ collection: "counters", key: "proxied", op: "increment" });
    await assert.rejects(copy.sync());
    assert.equal(copy.state.isOnline, false);
  }
  proxy.set("open");
  await until(async () => (await direct.counters.get("proxied")).value === 4, "the counts arrive");
});
