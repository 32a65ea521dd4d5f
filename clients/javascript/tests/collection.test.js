// Typed records: an edit never erases a value that its author has not seen, and queries stay current.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Grapevine, uuid } from "../src/client.js";
import { Cluster, until } from "./cluster.js";
import { openDevice, remove, untilSynced, update } from "./device.js";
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
    await untilSynced(device.copy);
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
  "one field": ({ notes, draft }) => notes.form(draft).save({ text: "Ann" }),
  "all fields": ({ notes, draft }) => notes.form(draft).save({ ...draft, text: "Ann" }),
  "a JSON copy": ({ notes, draft }) => notes.form(JSON.parse(JSON.stringify(draft))).save({ text: "Ann" }),
  "the changed record": ({ notes, draft }) => notes.form(Object.assign(draft, { text: "Ann" })).save(draft),
  "an edit without a reading": ({ copy, key }) => copy.edit({ collection: "maps", key, op: "patch", patch: { text: "Ann" } }),
  "a new form at each key": async ({ notes, copy, draft }) => {
    await notes.form(draft).save({ text: "A" });
    await update(notes, "1", { text: "An" });
    await copy.sync();
    await update(notes, "1", { text: "Ann" });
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
    const { notes, bobWrites, conflicts, read, draft } = await openNote(context);
    await bobWrites({ text: "Bob" });
    await notes.form(draft).save({ text: "Ann" });
    assert.deepEqual(await conflicts(), [["text", "Ann", "Bob"]]);
    const [conflict] = await notes.conflicts("1");
    await notes.resolve(conflict, side);
    const { text, _conflicts } = await read();
    assert.deepEqual([text, _conflicts], [conflict[side].value, 0]);
    await update(notes, "1", { text: "next" });
    assert.deepEqual(await conflicts(), []);
  });

test("people who take turns have no conflict", async (context) => {
  const { notes, bobWrites, conflicts, read, key } = await openNote(context);
  await bobWrites({ checks: { oil: true } });
  await update(notes, "1", { checks: { oil: false } });
  await bobWrites({ text: "Bob" });
  await notes.form(await read()).save({ text: "Ann" });
  assert.deepEqual(await conflicts(), []);
  await remove(notes, "1");
  assert.deepEqual([await conflicts(), await bob.maps.get(key)], [[], undefined]);
});

test("ticks, texts and own edits of a live record give no conflict", async (context) => {
  const { notes, bobWrites, conflicts, key } = await openNote(context);
  for (const text of ["A", "An", "old"]) {
    await notes.form(liveRecord(notes)).save({ text });
    assert.deepEqual(await conflicts(), []);
  }
  await bobWrites({ text: "Bob", checks: { oil: true } });
  await notes.form(liveRecord(notes)).save({ checks: { oil: false } });
  await notes.form(liveRecord(notes)).save({ text: "Ann" });
  assert.deepEqual([await conflicts(), await bob.maps.get(key)], [[], { title: "old", text: "Ann", checks: { oil: false } }]);
});

test("one person who saves old readings never conflicts with themselves", async (context) => {
  const { notes, link, copy, draft, conflicts, key, read } = await openNote(context);
  const choose = seededChoice(Number(process.env.SEED ?? 0));
  const forms = [notes.form(draft)];
  let fields = { title: "old", text: "old", checks: {} };
  for (let step = 1; step <= 60; step++) {
    link.set(choose(["open", "deaf", "partitioned"]));
    const changes = { [choose(["text", "title"])]: `${step}`, checks: { [step]: true } };
    await choose(forms).save(changes);
    fields = { ...fields, ...changes, checks: { ...fields.checks, ...changes.checks } };
    forms.push(notes.form(await read()));
    assert.deepEqual((await copy.get("maps", key))?.fields, fields);
    if (step % 4) continue;
    link.set("open");
    await untilSynced(copy);
    assert.deepEqual([await conflicts(), await bob.maps.get(key), await copy.pending()], [[], fields, []]);
  }
});

for (const mode of /** @type {const} */ (["open", "partitioned"]))
  test(`a form saves only its own changes, also if one is taken back: ${mode} link`, async (context) => {
    const { notes, link, copy, conflicts, key } = await openNote(context);
    link.set(mode);
    const [textForm, titleForm] = [notes.form(liveRecord(notes)), notes.form(liveRecord(notes))];
    await update(notes, "1", { checks: { oil: true } });
    await titleForm.save({ ...titleForm.value, title: "new" });
    await notes.form(liveRecord(notes)).save({ rank: 1 });
    const others = { title: "new", rank: 1, checks: { oil: true } };
    for (const text of ["Ann", "old"]) {
      if (mode === "open") await copy.sync();
      await textForm.save({ ...textForm.value, text });
      assert.deepEqual((await copy.get("maps", key))?.fields, { ...others, text });
    }
    link.set("open");
    await untilSynced(copy);
    assert.deepEqual([await conflicts(), await bob.maps.get(key)], [[], { ...others, text: "old" }]);
  });

test("saves that nobody waits for keep their order and their values", async (context) => {
  const { notes, read, draft } = await openNote(context);
  const form = notes.form(draft);
  const saves = ["Ann", "old"].map((text) => form.save(Object.assign(draft, { text, title: undefined })));
  draft.text = "not saved";
  await Promise.all(saves);
  assert.deepEqual(notes.form(await read()).value, { text: "old" });
});

test("create replaces no record, but can follow a deletion", async (context) => {
  const { notes, conflicts, key, draft, link } = await openNote(context);
  link.set("partitioned");
  await assert.rejects(notes.create("1", { text: "Ann" }), { kind: "conflict" });
  await notes.delete(draft);
  await notes.create("1", { text: "Ann" });
  link.set("open");
  assert.deepEqual([await conflicts(), await bob.maps.get(key)], [[], { text: "Ann" }]);
});

test("a live query filters, orders and limits, and looks only at what has changed", async (context) => {
  const { notes, copy, prefix } = await openNote(context);
  for (const rank of [2, 10, 3, 4]) await notes.create(`n${rank}`, { text: "x", rank });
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
  await remove(notes, "n4");
  assert.deepEqual([ids, getSnapshot()[0] === snapshot[0]], ["n10,n3", true]);
  const tab = await openDevice(context, cluster.nodes[0], { prefix, name: prefix, isOffline: true });
  await tab.notes.create("tab", { text: "x", rank: 5 });
  await until(() => ids === "n10,tab", "the edit of another tab is visible");
  unsubscribe();
  await remove(notes, "tab");
  assert.equal(ids, "n10,tab");
});

test("a subscriber that throws is reported, and does not disturb the others", async (context) => {
  const { notes } = await openNote(context);
  const report = context.mock.method(console, "error", () => {});
  const { subscribe } = notes.query();
  let count = 0;
  const unsubscribe = subscribe(() => assert.fail("a bug"));
  subscribe(({ length }) => (count = length));
  await notes.create("2", { text: "x" });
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
  await notes.form(draft).save({ text: null, due: null });
  await notes.create("2", { due: null });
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
