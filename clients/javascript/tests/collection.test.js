// Typed records: an edit never erases a value that its author has not seen, and queries stay current.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Grapevine, uuid } from "../src/client.js";
import { Cluster, until } from "./cluster.js";
import { openDevice, untilSynced } from "./device.js";
import { seededChoice } from "./dictionary.js";

/** @type {Cluster} */
let cluster;
/** @type {Grapevine} */
let bob;
before(async () => {
  cluster = await Cluster.start(1);
  bob = new Grapevine({ nodes: cluster.nodes[0].url });
});
after(() => cluster.close());

/** Ann has read a note of Bob, and a live query shows it. @param {import("node:test").TestContext} context */
async function openNote(context) {
  const prefix = `${uuid()}/`;
  const key = `${prefix}1`;
  await bob.maps.put(key, { title: "old", text: "old" });
  const device = await openDevice(context, cluster.nodes[0], { prefix, name: prefix });
  const live = device.notes.query();
  live.subscribe(() => {});
  await until(() => live.isLoaded, "the query has its records");
  const bobWrites = async (/** @type {Record<string, unknown>} */ patch) => {
    await bob.maps.patch(key, patch);
    await device.copy.sync();
    await device.read();
  };
  const conflicts = async () => {
    await device.copy.sync();
    return (await device.notes.conflicts()).map(({ path, shown, other }) => [...path, ...[shown.value, other.value].sort()]);
  };
  return { ...device, prefix, key, draft: await device.read(), bobWrites, conflicts };
}

/** @param {Awaited<ReturnType<typeof openNote>>["notes"]} notes */
function liveRecord(notes) {
  const { subscribe, getSnapshot } = notes.query();
  subscribe(() => {})();
  return getSnapshot()[0];
}

/** @type {Record<string, (ann: Awaited<ReturnType<typeof openNote>>) => Promise<unknown>>} */
const SAVES = {
  update: ({ notes }) => notes.update("1", { text: "Ann" }),
  "update with the record": ({ notes, draft }) => notes.update("1", { text: "Ann" }, draft),
  "put of a spread copy": ({ notes, draft }) => notes.put({ ...draft, text: "Ann" }),
  "put of a JSON copy": ({ notes, draft }) => notes.put({ ...JSON.parse(JSON.stringify(draft)), text: "Ann" }),
  "put of the changed record": ({ notes, draft }) => notes.put("1", Object.assign(draft, { text: "Ann" })),
  "put of the record that a live query shows now": ({ notes }) => notes.put({ ...liveRecord(notes), text: "Ann" }),
  "update with the record that a live query shows now": ({ notes }) => notes.update("1", { text: "Ann" }, liveRecord(notes)),
  edit: ({ copy, key }) => copy.edit({ collection: "maps", key, op: "patch", patch: { text: "Ann" } }),
  "saving at each key": async ({ notes, copy, draft, read }) => {
    await notes.put({ ...draft, text: "A" });
    await notes.put({ ...(await read()), text: "An" });
    await copy.sync();
    await notes.put({ ...(await read()), text: "Ann" });
  },
};
for (const [name, save] of Object.entries(SAVES))
  test(`a text that arrives while Ann types gives a conflict: ${name}`, async (context) => {
    const ann = await openNote(context);
    await ann.bobWrites({ title: "new", text: "Bob" });
    await save(ann);
    assert.deepEqual(await ann.conflicts(), [["text", "Ann", "Bob"]]);
    const { title, _conflicts } = await ann.read();
    assert.deepEqual([title, _conflicts], ["new", 1]);
  });

for (const side of /** @type {const} */ (["shown", "other"]))
  test(`a conflict is resolved with the ${side} value`, async (context) => {
    const { notes, bobWrites, conflicts, read } = await openNote(context);
    await bobWrites({ text: "Bob" });
    await notes.put("1", { text: "Ann" });
    assert.deepEqual(await conflicts(), [["text", "Ann", "Bob"]]);
    const [conflict] = await notes.conflicts("1");
    await notes.resolve(conflict, side);
    const { text, _conflicts } = await read();
    assert.deepEqual([text, _conflicts], [conflict[side].value, 0]);
    await notes.update("1", { text: "next" });
    assert.deepEqual(await conflicts(), []);
  });

test("people who take turns have no conflict", async (context) => {
  const { notes, bobWrites, conflicts, read, key } = await openNote(context);
  await bobWrites({ checks: { oil: true } });
  await notes.update("1", { checks: { oil: false } });
  await bobWrites({ text: "Bob" });
  await notes.put({ ...(await read()), text: "Ann" });
  assert.deepEqual(await conflicts(), []);
  await notes.delete("1");
  assert.deepEqual([await conflicts(), await bob.maps.get(key)], [[], undefined]);
});

test("ticks, drafts and own edits of a live record give no conflict", async (context) => {
  const { notes, bobWrites, conflicts, key } = await openNote(context);
  for (const text of ["A", "An", "old"]) {
    await notes.put({ ...liveRecord(notes), text });
    assert.deepEqual(await conflicts(), []);
  }
  await bobWrites({ text: "Bob", checks: { oil: true } });
  await notes.put({ ...liveRecord(notes), checks: { oil: false } });
  await notes.put({ ...notes.draft(liveRecord(notes)), text: "Ann" });
  assert.deepEqual([await conflicts(), await bob.maps.get(key)], [[], { title: "old", text: "Ann", checks: { oil: false } }]);
});

test("an edit without any reading knows only the own edits", async (context) => {
  const prefix = `${uuid()}/`;
  const { notes, copy, link } = await openDevice(context, cluster.nodes[0], { prefix });
  await notes.put("1", { text: "first" });
  await copy.sync();
  const [{ version }] = (await bob.maps.list({ prefix })).items;
  await bob.maps.patch(`${prefix}1`, { text: "Bob" });
  await copy.sync();
  link.set("partitioned");
  await notes.put("1", { text: "second" });
  assert.equal((await copy.edits())[0].version, version);
});

test("one person who saves old readings gets a plain dictionary", async (context) => {
  const { notes, link, copy, draft, conflicts, key } = await openNote(context);
  const choose = seededChoice(Number(process.env.SEED ?? 0));
  const drafts = [draft];
  for (let step = 1; step <= 60; step++) {
    link.set(choose(["open", "deaf", "partitioned"]));
    if (choose([true, false, false, false])) await notes.delete("1", choose(drafts));
    const { _id, _version, _conflicts } = choose(drafts);
    const checks = choose([{}, { checks: {} }, { checks: { [choose(["a", "b"])]: choose([true, false]) } }]);
    const fields = { text: choose(["old", "new"]), title: choose(["old", null]), ...checks };
    await notes.put({ _id, _version, _conflicts, ...fields });
    drafts.push(...(await notes.list()));
    assert.deepEqual((await copy.get("maps", key))?.fields, fields);
    if (step % 4) continue;
    link.set("open");
    await untilSynced(copy);
    assert.deepEqual([await conflicts(), await bob.maps.get(key), await copy.outcomes()], [[], fields, []]);
  }
});

for (const mode of /** @type {const} */ (["open", "partitioned"]))
  test(`a draft saves only its own changes, also if one is taken back: ${mode} link`, async (context) => {
    const { notes, link, copy, conflicts, key } = await openNote(context);
    link.set(mode);
    const [textForm, titleForm] = [notes.draft(liveRecord(notes)), notes.draft(liveRecord(notes))];
    await notes.update("1", { checks: { oil: true } });
    await notes.put({ ...titleForm, title: "new" });
    await notes.put({ ...liveRecord(notes), rank: 1 });
    const others = { title: "new", rank: 1, checks: { oil: true } };
    for (const text of ["Ann", "old"]) {
      if (mode === "open") await copy.sync();
      await notes.put({ ...textForm, text });
      assert.deepEqual((await copy.get("maps", key))?.fields, { ...others, text });
    }
    link.set("open");
    await untilSynced(copy);
    assert.deepEqual([await conflicts(), await bob.maps.get(key)], [[], { ...others, text: "old" }]);
  });

test("a draft of a draft knows what was saved", async (context) => {
  const { notes, read } = await openNote(context);
  const form = notes.draft(liveRecord(notes));
  for (const text of ["Ann", "old"]) await notes.put({ ...notes.draft(form), text });
  assert.equal((await read()).text, "old");
});

test("a draft of a record that its author has deleted brings back the whole record", async (context) => {
  const { notes, conflicts, key } = await openNote(context);
  const form = notes.draft(liveRecord(notes));
  await notes.delete("1");
  await notes.put({ ...form, text: "Ann" });
  assert.deepEqual([await conflicts(), await bob.maps.get(key)], [[], { title: "old", text: "Ann" }]);
});

test("a live query filters, orders and limits, and looks only at what has changed", async (context) => {
  const { notes, copy, prefix } = await openNote(context);
  for (const rank of [2, 10, 3, 4]) await notes.put(`n${rank}`, { text: "x", rank });
  await copy.sync();
  const filter = context.mock.fn((/** @type {{ text: string }} */ { text }) => text === "x");
  const { subscribe, getSnapshot } = notes.query({ filter, order: "rank", descending: true, limit: 2 });
  let ids = "";
  const unsubscribe = subscribe((records) => (ids = records.map(({ _id }) => _id).join()));
  assert.equal(ids, "n10,n4");
  const snapshot = getSnapshot();
  filter.mock.resetCalls();
  await bob.maps.patch(`${prefix}n2`, { rank: 1 });
  await until(() => filter.mock.callCount(), "the change arrives");
  assert.deepEqual([getSnapshot() === snapshot, filter.mock.callCount()], [true, 1]);
  await notes.delete("n4");
  assert.deepEqual([ids, getSnapshot()[0] === snapshot[0]], ["n10,n3", true]);
  const tab = await openDevice(context, cluster.nodes[0], { prefix, name: prefix, isOffline: true });
  await tab.notes.put("tab", { text: "x", rank: 5 });
  await until(() => ids === "n10,tab", "the edit of another tab is visible");
  unsubscribe();
  await notes.delete("tab");
  assert.equal(ids, "n10,tab");
});

test("a subscriber that throws is reported, and does not disturb the others", async (context) => {
  const { notes } = await openNote(context);
  const report = context.mock.method(console, "error", () => {});
  const { subscribe } = notes.query();
  let count = 0;
  const unsubscribe = subscribe(() => assert.fail("a bug"));
  subscribe(({ length }) => (count = length));
  await notes.put("2", { text: "x" });
  unsubscribe();
  assert.deepEqual([count, report.mock.callCount() > 1], [2, true]);
});

test("one copy follows several prefixes, with counters", async (context) => {
  const { copy, ids } = await openDevice(context, cluster.nodes[0], { prefix: ["x/", "y/"] });
  const visits = copy.counter("y/visits");
  visits.subscribe(() => {});
  await visits.increment(3);
  await visits.decrement();
  for (const key of ["z/1", "x/1", "y/1"]) await bob.maps.put(key, { text: "x" });
  await bob.counters.increment("y/visits", 10);
  await until(async () => visits.getSnapshot() === 12 && String(await ids()) === "x/1,y/1", "all changes arrive");
  assert.throws(() => copy.collection("z/"), RangeError);
});

test("each way to save a record keeps a null", async (context) => {
  const { copy, prefix, key, draft } = await openNote(context);
  const notes = copy.collection(prefix);
  await notes.put({ ...draft, text: null, due: null });
  await notes.put("2", { due: null });
  assert.equal((await notes.get("2"))?.due, null);
  await copy.sync();
  assert.deepEqual(await bob.maps.get(key), { title: "old", text: null, due: null });
  assert.deepEqual(await bob.maps.get(`${prefix}2`), { due: null });
});

test("a device follows two teams and a tag, and sorts titles for people", async (context) => {
  const prefix = `${uuid()}/`;
  const titles = ["air filter", "Check oil", "Ölwechsel", "Wipers"];
  for (const [index, title] of titles.entries())
    await bob.maps.put(prefix + title, { title, team: index % 2, tags: ["x", "red"] });
  await bob.maps.put(`${prefix}other team`, { team: 2, tags: ["red"] });
  await bob.maps.put(`${prefix}other tag`, { team: 1, tags: ["blue"] });
  const where = { [prefix]: { team: { in: [0, 1] }, tags: { contains: "red" } } };
  const { copy } = await openDevice(context, cluster.nodes[0], { prefix, name: prefix, where });
  const notes = copy.collection(prefix, { indexes: ["team"] });
  await notes.indexesReady();
  const list = async (where = {}) => (await notes.list({ where, order: "title" })).map(({ title }) => title);
  assert.deepEqual(await list({ team: { in: [7, 1, 1] } }), ["Check oil", "Wipers"]);
  assert.deepEqual(await list(), titles);
  assert.deepEqual(await list({ title: { lt: "a" } }), ["Check oil", "Wipers"]);
});
