// No record of a teammate breaks a copy, and no edit brings back a part of a deleted one.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Grapevine, uuid } from "../src/client.js";
import { Cluster } from "./cluster.js";
import { openDevice, remove, untilSynced } from "./device.js";

/** @type {Cluster} */
let cluster;
/** @type {Grapevine} */
let bob;
before(async () => {
  cluster = await Cluster.start(1);
  bob = new Grapevine({ nodes: cluster.nodes[0].url });
});
after(() => cluster.close());

/** @param {import("node:test").TestContext} context */
async function open(context) {
  const prefix = `${uuid()}/`;
  return { prefix, ...(await openDevice(context, cluster.nodes[0], { prefix })) };
}

const NAMES = [
  ...["toString", "valueOf", "toJSON", "__proto__", "constructor", "then", "length"],
  ...["_id", "_version", "_conflicts", "_state", "_refusal", "$replace", "$bigint", "", "..", "a\u0000b", "\uffff!", "😀"],
];

test("records with odd ids and fields are listed and edited, and lose no field", async (context) => {
  const { prefix, copy, notes, ids, read } = await open(context);
  const fieldsOf = (/** @type {string} */ name) => ({ [name]: { n: 2n ** 60n }, title: { [name]: 1, n: null } });
  for (const name of NAMES) await bob.maps.put(prefix + name, fieldsOf(name));
  await copy.sync();
  assert.deepEqual((await ids()).sort(), NAMES.toSorted());
  for (const order of ["title", ...NAMES]) assert.equal((await copy.collection(prefix).list({ order })).length, NAMES.length);
  for (const name of NAMES) await notes.form(await read(name)).save({ ...(await read(name)), text: "Ann" });
  await copy.sync();
  for (const name of NAMES) {
    const expected = { ...fieldsOf(name), text: "Ann" };
    assert.deepEqual([await bob.maps.get(prefix + name), (await copy.get("maps", prefix + name))?.fields], [expected, expected]);
  }
});

test("a record for which a filter or an order throws does not hide the others", async (context) => {
  context.mock.method(console, "error", () => {});
  const { prefix, copy, notes } = await open(context);
  for (const [id, text] of ["c", { toString: 1 }, "a", 7, "b"].entries()) await bob.maps.put(prefix + id, { text });
  await copy.sync();
  const filtered = await notes.list({ filter: ({ text }) => text.trim() });
  const ordered = await notes.list({ order: (one, other) => one.text.localeCompare(other.text) });
  assert.deepEqual(
    [filtered, ordered].map((list) => list.map(({ _id }) => _id).join("")),
    ["024", "24013"],
  );
});

test("an own patch of the field $replace leaves the record readable", async (context) => {
  const { prefix, copy, notes, link, read } = await open(context);
  link.set("partitioned");
  await notes.create("1", { text: "x" });
  await copy.edit({ collection: "maps", key: `${prefix}1`, op: "patch", patch: { $replace: null } });
  assert.equal((await read()).text, "x");
  link.set("open");
  await untilSynced(copy);
  assert.deepEqual(await bob.maps.get(`${prefix}1`), { text: "x" });
});

test("an edit of a deleted record is a conflict, and the record stays deleted", async (context) => {
  const { prefix, copy, notes, link, ids, read } = await open(context);
  for (const id of ["1", "own"]) await bob.maps.put(prefix + id, { text: "x" });
  await copy.sync();
  const [draft, own] = [await read(), await read("own")];
  await bob.maps.delete(`${prefix}1`);
  await copy.sync();
  link.set("partitioned");
  await remove(notes, "own");
  for (const record of [draft, own]) await notes.form(record).save({ title: "late" });
  assert.deepEqual(await ids(), []);
  link.set("open");
  await untilSynced(copy);
  assert.deepEqual(
    (await notes.conflicts()).map(({ other }) => other.value),
    ["late", "late"],
  );
  assert.deepEqual([await ids(), (await bob.maps.list({ prefix })).items], [[], []]);
});
