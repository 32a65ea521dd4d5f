// The client waits after a 429, and a copy keeps the edits that exceed the quota.
import "fake-indexeddb/auto";
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Grapevine, LocalCopy, uuid } from "../src/client.js";
import { Cluster, until } from "./cluster.js";
import { refusals, remove, update } from "./device.js";
import { COLLECTIONS, Dictionary, plainValue, seededChoice } from "./dictionary.js";

const LARGE = "x".repeat(30_000);
/** @type {Cluster} */
let cluster;
/** @type {Grapevine} */
let admin;

before(async () => {
  cluster = await Cluster.start(1);
  admin = new Grapevine({ nodes: cluster.nodes[0].url });
  admin.token = (await admin.tokens.createFirst()).token;
});
after(() => cluster.close());

/** Returns a new user, who has space for one large text. @param {import("node:test").TestContext} t */
async function newUser(t, collection = "maps") {
  const prefix = `${uuid()}/`;
  const { token } = await admin.tokens.create({ role: "write", collection, prefix });
  const setQuota = (/** @type {number} */ bytes) => admin.request("PUT", "/v1/admin/users/quota", { json: { prefix, bytes } });
  await setQuota(50_000);
  const open = async () => {
    const client = new Grapevine({ nodes: admin.nodes, token });
    const copy = await LocalCopy.open(client, { name: prefix, collections: [collection], prefix });
    t.after(() => copy.close());
    await copy.sync();
    return copy;
  };
  const copy = await open();
  return { prefix, setQuota, open, copy, stored: (/** @type {string} */ id) => admin.maps.get(prefix + id) };
}

test("an edit that exceeds the quota waits with its reason, until a deletion makes space", async (t) => {
  const { prefix, copy: closed, open, stored } = await newUser(t);
  for (const id of ["a", "b"]) await closed.collection(prefix).create(id, { text: LARGE });
  await closed.sync();
  closed.close();
  const copy = await open();
  const notes = copy.collection(prefix);
  await notes.create("c", { text: "small" });
  await admin.maps.put(`${prefix}d`, { text: "theirs" });
  await copy.sync();
  assert.deepEqual([await refusals(copy), copy.state.waiting], [["over_quota"], 0]);
  assert((await notes.get("b"))?._refusal?.reason.includes(prefix));
  assert.equal((await notes.list()).length, 4);
  assert.deepEqual([await stored("b"), await stored("c")], [undefined, { text: "small" }]);
  await remove(notes, "a");
  await until(() => !copy.state.refused, "all edits are sent");
  assert.deepEqual(await stored("b"), { text: LARGE });
});

test("a record whose edit exceeds the quota can be shortened or deleted", async (t) => {
  const { prefix, copy, stored } = await newUser(t);
  const notes = copy.collection(prefix);
  for (const id of ["a", "b"]) await notes.create(id, { title: "old" });
  await copy.sync();
  for (const id of ["a", "b"]) await update(notes, id, { title: "new", text: LARGE + LARGE });
  for (const id of ["c", "d"]) await notes.create(id, { title: "new", text: LARGE + LARGE });
  await copy.sync();
  assert.equal(copy.state.refused, 4);
  for (const id of ["a", "c"]) await update(notes, id, { text: undefined });
  for (const id of ["b", "d"]) await remove(notes, id);
  await copy.sync();
  assert.deepEqual(await Promise.all([..."abcd"].map(stored)), [{ title: "new" }, undefined, { title: "new" }, undefined]);
  assert.deepEqual([copy.state.error, await copy.pending()], [undefined, []]);
});

test("a copy notices a larger quota by itself", async (t) => {
  const { prefix, copy, stored, setQuota } = await newUser(t);
  await copy.collection(prefix).create("a", { text: LARGE + LARGE });
  await until(() => copy.state.refused, "the edit is refused");
  await setQuota(1_000_000);
  await until(() => stored("a"), "the edit is sent", 90);
});

for (const collection of new Set(COLLECTIONS.filter((name) => name !== "contacts")))
  test(`edits of ${collection} end as in a dictionary while the quota changes`, async (t) => {
    const { prefix, copy, setQuota } = await newUser(t, collection);
    const choose = seededChoice(1);
    const models = new Map(Array.from({ length: 8 }, (_, id) => [prefix + id, new Dictionary(collection)]));
    for (const bytes of [1, 1, 1e9, 1, 1, 1e9]) {
      await setQuota(bytes);
      for (const [key, model] of [...models, ...(bytes === 1 ? models : [])]) {
        const edit = { collection, key, op: "", ...model.randomEdit(choose) };
        model.apply(edit);
        await copy.edit(edit);
      }
      await copy.sync();
      for (const [key, { value }] of models) assert.deepEqual(plainValue(collection, await copy.get(collection, key)), value);
    }
    assert.deepEqual(await copy.pending(), []);
  });

test("requests and streams wait after a 429", async () => {
  const { token } = await admin.tokens.create({ role: "write", collection: "maps", prefix: "rate*" });
  await cluster.nodes[0].kill();
  await cluster.nodes[0].start(["--user-requests-per-s=1"]);
  const client = new Grapevine({ nodes: admin.nodes, token, rounds: 1 });
  // Ten requests can come at once.
  for (let count = 0; count < 12; count++) await client.maps.add("rate", "n");
  await (await client.open("GET", "/v1/watch?collection=maps&prefix=rate")).body?.cancel();
  assert.deepEqual(await admin.maps.get("rate"), { n: 12 });
});
