// Work stays visible on a new device, after a deletion by somebody else, and when a batch is discarded.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Grapevine, uuid } from "../src/client.js";
import { Cluster, later, until } from "./cluster.js";
import { editCurrent, openDevice, setAside, untilSynced, update } from "./device.js";

/** @import { TestContext } from "node:test" */

/** @type {Cluster} */
let cluster;
/** @type {Grapevine} */
let office;
before(async () => {
  cluster = await Cluster.start(1);
  office = new Grapevine({ nodes: cluster.nodes[0].url });
});
after(() => cluster.close());

/** Opens a copy that would never begin its first download by itself. @param {TestContext} t @param {string} prefix */
const openNewDevice = (t, prefix) => openDevice(t, cluster.nodes[0], { prefix, downloadAfter: new Promise(() => {}) });

test("a new device finds a record that it has not downloaded yet, and a write does not wait", async (t) => {
  const prefix = `${uuid()}/`;
  await office.maps.put(`${prefix}today`, { text: "real" });
  const { notes, copy } = await openNewDevice(t, prefix);
  const query = notes.query();
  t.after(query.subscribe(() => {}));
  await notes.create("own", { text: "own" });
  assert.equal((await notes.get("own"))?.text, "own");
  assert.deepEqual([query.isComplete, copy.state.complete], [false, []]);
  assert.equal((await notes.get("today"))?.text, "real");
  assert.equal(await notes.get("tomorrow"), undefined);
  await until(() => query.isComplete, "the query is complete");
  assert.equal(query.getSnapshot().length, 2);
});

test("a query without records tells its subscribers when it is complete", async (t) => {
  const { notes, copy } = await openNewDevice(t, `${uuid()}/`);
  const query = notes.query();
  /** @type {boolean[]} */
  const states = [];
  t.after(query.subscribe(() => states.push(query.isComplete)));
  await until(() => query.isLoaded, "the query has read the disk");
  assert.equal(await copy.get("maps", "absent"), undefined);
  await until(() => states.at(-1), "the subscriber is called");
  assert.equal(states[0], false);
});

test("the wait for the first download ends at the first failed request", async (t) => {
  const { notes, link, copy } = await openNewDevice(t, `${uuid()}/`);
  link.set("partitioned");
  assert.deepEqual([await notes.get("today"), copy.state.complete], [undefined, []]);
});

/** @typedef {Awaited<ReturnType<typeof openDevice>>} Device */
/** @type {Record<string, (bob: Device, deleteCard: () => Promise<unknown>) => Promise<unknown>>} */
const ORDERS = {
  async offline({ link, notes }, deleteCard) {
    link.set("partitioned");
    await deleteCard();
    await update(notes, "1", { text: "bob" });
    link.set("open");
  },
  async "offline, before the deletion"({ link, notes }, deleteCard) {
    link.set("partitioned");
    await update(notes, "1", { text: "bob" });
    await later();
    await deleteCard();
    link.set("open");
  },
  async "into two forms"({ notes, read, copy }, deleteCard) {
    await update(notes, "1", { title: "Valve" });
    const forms = [notes.form(await read()), notes.form(await read())];
    await copy.sync();
    await deleteCard();
    await copy.sync();
    await forms[0].save({ text: "bob" });
    await forms[1].save({ title: "Pump" });
  },
  async "into a form that stays open"({ notes, read, copy }, deleteCard) {
    const form = notes.form(await read());
    await deleteCard();
    await copy.sync();
    await form.save({ text: "bob" });
  },
};

/** @param {TestContext} t @param {(typeof ORDERS)[string]} write */
async function writeIntoDeletedCard(t, write) {
  const prefix = `${uuid()}/`;
  await office.maps.put(`${prefix}1`, { title: "Pump", text: "old", checks: { oil: true } });
  const bob = await openDevice(t, cluster.nodes[0], { prefix });
  await write(bob, () => office.maps.delete(`${prefix}1`));
  await untilSynced(bob.copy);
  return { ...bob, prefix, stored: () => office.maps.get(`${prefix}1`) };
}

const WHOLE_CARD = { title: "Pump", text: "bob", checks: { oil: true } };

for (const [when, write] of Object.entries(ORDERS))
  test(`a deleted card is pending as Bob saw it, if he writes ${when}`, async (t) => {
    const { copy, ids, stored } = await writeIntoDeletedCard(t, write);
    const [change, ...others] = await copy.pending();
    assert.deepEqual([change.refusal?.kind, change.edits[0].fields, others], ["deleted", WHOLE_CARD, []]);
    assert.deepEqual([await ids(), await stored()], [[], undefined]);
    await copy.retry(change);
    await copy.sync();
    assert.deepEqual([await ids(), await stored(), await copy.pending()], [["1"], WHOLE_CARD, []]);
  });

test("choosing the text of a deleted card makes no fragment", async (t) => {
  const { notes, prefix, stored } = await writeIntoDeletedCard(t, ORDERS.offline);
  const ann = await openDevice(t, cluster.nodes[0], { prefix });
  const [conflict] = await ann.notes.conflicts();
  await assert.rejects(ann.notes.resolve(conflict, "other"), { kind: "not-found" });
  assert.equal(await stored(), undefined);
  await notes.resolve(conflict, "other");
  assert.deepEqual(await stored(), WHOLE_CARD);
});

test("a card is not set aside if its deletion has seen the edit", async (t) => {
  const { copy } = await writeIntoDeletedCard(t, async ({ notes, copy }, deleteCard) => {
    await update(notes, "1", { text: "bob" });
    await copy.sync();
    await deleteCard();
  });
  assert.deepEqual(await setAside(copy), []);
});

test("discarding a board drops the cards of its batches only if the caller names them", async (t) => {
  const prefix = `${uuid()}/`;
  await office.maps.put(`${prefix}board`, { text: "board" });
  await office.schemas.put(prefix, { properties: { text: { minLength: 1 } } });
  const { copy, notes, link, read, ids } = await openDevice(t, cluster.nodes[0], { prefix });
  link.set("partitioned");
  const cards = [..."0123456789"];
  for (const [rank, id] of cards.entries())
    await copy.batch(async (batch) => {
      batch.create(notes, id, { text: rank === 0 ? "" : "card" });
      batch.save(notes.form(await read("board")), { rank });
    });
  link.set("open");
  await untilSynced(copy);
  const keys = cards.map((id) => prefix + id);
  await assert.rejects(notes.discard("board"), { kind: "in-batch", keys });
  await assert.rejects(notes.discard("board", { with: keys.slice(1) }), { keys: [keys[0]] });
  assert.deepEqual(await ids(), [...cards, "board"]);
  await notes.discard("board", { with: keys });
  assert.deepEqual([await ids(), await copy.pending()], [["board"], []]);
});

test("a put without fields still removes the old ones when a patch follows it", async (t) => {
  const key = `${uuid()}/1`;
  await office.maps.put(key, { old: true });
  const { copy, link } = await openDevice(t, cluster.nodes[0], { prefix: key });
  link.set("partitioned");
  await assert.rejects(copy.sync());
  await editCurrent(copy, { collection: "maps", key, op: "put", fields: {} });
  await editCurrent(copy, { collection: "maps", key, op: "patch", patch: { text: "new" } });
  link.set("open");
  await untilSynced(copy);
  assert.deepEqual(await office.maps.get(key), { text: "new" });
});

test("a new object keeps a conflict that has come since the refused edit of another member", async (t) => {
  const prefix = `${uuid()}/`;
  await office.maps.put(`${prefix}1`, { site: { a: "old", b: "old" } });
  await office.schemas.put(prefix, { properties: { site: { properties: { b: { maxLength: 6 } } } } });
  const [ann, bob] = [await openDevice(t, cluster.nodes[0], { prefix }), await openDevice(t, cluster.nodes[0], { prefix })];
  const [anns, bobs] = [ann.copy.collection(prefix), bob.copy.collection(prefix)];
  const form = bobs.form((await bobs.get("1")) ?? assert.fail());
  await office.maps.patch(`${prefix}1`, { site: { a: "office" } });
  await ann.copy.sync();
  await update(anns, "1", { site: { b: "too long" } });
  await later();
  await form.save({ site: { a: "bob" } });
  for (const { copy } of [bob, ann]) await copy.sync();
  await update(anns, "1", { site: { $replace: { a: "ann", b: "ann" } } });
  await ann.copy.sync();
  const conflicts = (await anns.conflicts()).map(({ other }) => other.value);
  assert.deepEqual([await office.maps.get(`${prefix}1`), conflicts], [{ site: { a: "ann", b: "ann" } }, ["office"]]);
});

for (const wasInDoubt of [false, true])
  test(`a refused text that arrives without a response ${wasInDoubt ? "is kept by the next save" : "stays in its row"}`, async (t) => {
    const prefix = `${uuid()}/`;
    await office.maps.put(`${prefix}1`, { text: "old" });
    await office.schemas.put(prefix, { properties: { text: { maxLength: 3 } } });
    const { copy, notes, read } = await openDevice(t, cluster.nodes[0], { prefix });
    const realFetch = fetch;
    let losesResponses = wasInDoubt;
    let losesPages = true;
    t.mock.method(globalThis, "fetch", async (/** @type {string} */ url, /** @type {RequestInit} */ init) => {
      const isLost = url.includes("/v1/merge") ? losesResponses : losesPages && url.includes("/v1/changes");
      const response = await realFetch(url, init);
      if (isLost) throw new TypeError("lost");
      return response;
    });
    const sync = () => copy.sync().catch(() => {});
    await update(notes, "1", { text: "too long" });
    await sync();
    losesResponses = false;
    await sync();
    assert.equal((await read())._refusal?.mayHaveArrived, wasInDoubt);
    losesResponses = true;
    await office.schemas.put(prefix, {});
    await sync();
    losesResponses = false;
    await sync();
    // After a doubt, a download may have brought the text and replaced it. So only the next one shows it.
    assert.deepEqual([(await read()).text, await copy.pending()], [wasInDoubt ? "old" : "too long", []]);
    await update(notes, "1", { text: "new" });
    losesPages = false;
    await untilSynced(copy);
    const conflicts = (await notes.conflicts()).map(({ other }) => other.value);
    assert.deepEqual([(await read()).text, conflicts], ["new", wasInDoubt ? ["too long"] : []]);
  });

test("a field brings no discarded text back, and says when its record is deleted", async (t) => {
  const prefix = `${uuid()}/`;
  await office.maps.put(`${prefix}1`, { text: "old" });
  const { copy, notes, link, read } = await openDevice(t, cluster.nodes[0], { prefix });
  link.set("partitioned");
  const field = notes.field(await read(), "text");
  t.after(field.subscribe(() => {}));
  field.setComposing(true);
  field.set("discarded");
  await until(() => !field.getSnapshot().isSaving, "the text is stored");
  await notes.discard("1");
  assert.equal(field.getSnapshot().value, "old");
  field.set("new");
  await until(() => !field.getSnapshot().isSaving, "the text is stored");
  await office.maps.delete(`${prefix}1`);
  link.set("open");
  await untilSynced(copy);
  assert.match(String(field.getSnapshot().error), /deleted/);
  assert.equal(field.getSnapshot().value, "new");
});
