// The edits of a batch stay together, on the device and on a node.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Grapevine, uuid } from "../src/client.js";
import { Cluster, until } from "./cluster.js";
import { openDevice, refusals, untilSynced, update } from "./device.js";

/** @import { Batch } from "../src/client.js" */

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

/** Returns the device of a new user, who has the record `old`. @param {import("node:test").TestContext} t */
async function newUser(t) {
  const prefix = `${uuid()}/`;
  const { token } = await admin.tokens.create({ rights: [{ role: "write", prefix }] });
  await admin.maps.put(`${prefix}old`, { text: "old" });
  const device = await openDevice(t, cluster.nodes[0], { token, prefix });
  /** Replaces the record `old`, and counts that. @param {string} key */
  const move = (key, text = "moved") =>
    device.copy.batch(async (batch) => {
      batch.delete(await device.read("old"));
      batch.edit({ collection: "maps", key, op: "put", fields: { text } });
      batch.counter(`${prefix}moves`).increment();
    });
  return {
    ...device,
    prefix,
    move,
    moves: device.copy.counter(`${prefix}moves`),
    stored: async (/** @type {string} */ id) => (await admin.maps.get(prefix + id))?.text,
    setQuota: (/** @type {number} */ bytes) => admin.request("PUT", "/v1/admin/users/quota", { json: { prefix, bytes } }),
  };
}

test("each edit of a batch builds on those before it", async (t) => {
  const { copy, notes, prefix, read, stored } = await newUser(t);
  const live = notes.query();
  t.after(live.subscribe(() => {}));
  await copy.batch(async (batch) => {
    const form = notes.form(await read("old"));
    batch.save(form, { text: "first" });
    batch.save(form, { text: "changed" });
    batch.create(notes, "new", { text: "first", checks: { horn: true } });
    batch.edit({ collection: "maps", key: `${prefix}new`, op: "patch", patch: { text: "second", checks: { oil: true } } });
  });
  assert.deepEqual(
    live.getSnapshot().map(({ text }) => text),
    ["second", "changed"],
  );
  await copy.sync();
  assert.deepEqual(await admin.maps.get(`${prefix}new`), { text: "second", checks: { horn: true, oil: true } });
  assert.deepEqual([await stored("old"), await notes.conflicts(), await copy.pending()], ["changed", [], []]);
});

test("a batch with an error stores nothing", async (t) => {
  const { copy, notes, ids, read } = await newUser(t);
  const old = await read("old");
  /** @type {[(batch: Batch) => unknown, RegExp][]} */
  const mistakes = [
    [() => Promise.reject(new Error("cancelled")), /cancelled/],
    [(batch) => [1, 2].map(() => batch.create(notes, "a", { text: "" })), /exists/],
    [(batch) => batch.create(notes, "a", { text: "", rank: NaN }), /JSON/],
    [(batch) => Array.from({ length: 1_000 }, () => batch.delete(old)), /at most 1000/],
    [(batch) => [..."ab"].map((id) => batch.create(notes, id, { text: "é".repeat(2_200_000) })), /bytes/],
    [(batch) => batch.edit({ collection: "kv", key: `a/~files/${uuid()}/000000`, op: "put", text: "" }), /files/],
  ];
  for (const [mistake, message] of mistakes) {
    await assert.rejects(
      copy.batch((batch) => {
        batch.delete(old);
        return mistake(batch);
      }),
      message,
    );
    assert.deepEqual([await ids(), await copy.pending()], [["old"], []]);
  }
});

test("a refused group stays on its records, and is corrected or discarded whole", async (t) => {
  const { copy, notes, prefix, move, moves, ids, stored } = await newUser(t);
  await admin.schemas.put(prefix, { properties: { text: { minLength: 1 } } });
  const refuse = async () => {
    await move(`${prefix}new`, "");
    await copy.sync();
    const reasons = (await notes.list()).map(({ _refusal }) => [_refusal?.key, _refusal?.mayHaveArrived]);
    assert.deepEqual([reasons, await stored("old")], [Array(2).fill([`${prefix}new`, false]), "old"]);
  };
  await refuse();
  await notes.discard("old", { with: [`${prefix}new`] });
  assert.deepEqual([await ids(), await moves.get()], [["old"], 0]);
  await refuse();
  await update(notes, "new", { text: "moved" });
  await copy.sync();
  assert.deepEqual([await ids(), await stored("new"), await moves.get(), await copy.pending()], [["new"], "moved", 1, []]);
});

test("a batch that is discarded takes no other batch of the same record with it", async (t) => {
  const { copy, notes, prefix, link, read, ids, moves } = await newUser(t);
  await admin.schemas.put(prefix, { properties: { text: { minLength: 1 } } });
  link.set("partitioned");
  for (const [rank, text] of ["good", "", "good"].entries())
    await copy.batch(async (batch) => {
      batch.create(notes, `${rank}`, { text });
      batch.save(notes.form(await read("old")), { rank });
      batch.counter(`${prefix}moves`).increment();
    });
  link.set("open");
  await untilSynced(copy);
  await notes.discard("1", { with: [`${prefix}old`] });
  await copy.sync();
  assert.deepEqual([await ids(), await moves.get(), await copy.pending()], [["0", "2", "old"], 2, []]);
});

test("a group is dropped whole, and no count is joined with it", async (t) => {
  const { copy, link, prefix, move, moves, ids } = await newUser(t);
  link.set("partitioned");
  await assert.rejects(copy.sync());
  await moves.increment(10);
  await move(`${prefix}new`);
  await moves.increment(100);
  await copy.discard((await copy.pending())[2], { with: [`${prefix}old`] });
  assert.deepEqual([await ids(), await moves.get()], [["old"], 110]);
});

test("after a lost response, a group counts once, and a refusal says that it may have been applied", async (t) => {
  const { copy, prefix, move, moves } = await newUser(t);
  const realFetch = fetch;
  let losses = 0;
  t.mock.method(globalThis, "fetch", async (/** @type {URL} */ url, /** @type {RequestInit} */ init) => {
    const response = await realFetch(url, init);
    if (String(url).endsWith("/v1/merge") && losses-- > 0) throw new TypeError("the response is lost");
    return response;
  });
  losses = 1;
  await move("forbidden/1");
  await untilSynced(copy);
  const [refused, ...others] = await copy.pending();
  assert.deepEqual([refused.refusal?.mayHaveArrived, others.length], [true, 2]);
  await copy.discard(refused, { with: ["forbidden/1"] });
  losses = 1;
  await move(`${prefix}new`);
  await untilSynced(copy);
  assert.equal(await moves.get(), 1);
});

test("a group over the quota waits whole, and only the edits of its records wait with it", async (t) => {
  const { copy, notes, prefix, move, moves, stored, setQuota } = await newUser(t);
  await setQuota(20_000);
  await move(`${prefix}new`, "x".repeat(300_000));
  await copy.sync();
  await copy.batch((batch) =>
    ["old", "second"].map((id) => batch.edit({ collection: "maps", key: prefix + id, op: "put", fields: { text: "later" } })),
  );
  await update(notes, "second", { text: "last" });
  await notes.create("free", { text: "free" });
  await moves.increment();
  await copy.sync();
  const texts = () => Promise.all(["old", "second", "free"].map(stored));
  assert.deepEqual([copy.state.waiting, await texts()], [0, ["old", undefined, "free"]]);
  await setQuota(1_000_000);
  await until(() => copy.sync().then(() => copy.state.refused === 0), "all edits are sent");
  assert.deepEqual([await texts(), await moves.get(), await copy.pending()], [["later", "last", "free"], 2, []]);
});

test("a group of 1,000 edits behind another edit goes into one request", async (t) => {
  const { copy, link, notes, stored } = await newUser(t);
  link.set("partitioned");
  await notes.create("single", { text: "single" });
  await copy.batch((batch) => {
    for (let id = 0; id < 999; id++) batch.create(notes, `${id}`, { text: "x".repeat(300) });
    batch.edit({ collection: "maps", key: "forbidden/1", op: "delete" });
  });
  link.set("open");
  await untilSynced(copy);
  assert.deepEqual([await stored("single"), await stored("0"), copy.state.refused], ["single", undefined, 1_000]);
});

test("a group whose responses never arrive holds up nothing, and its count is shown once in the end", async (t) => {
  const { copy, notes, prefix, move, moves, stored } = await newUser(t);
  const realFetch = fetch;
  const line = t.mock.method(globalThis, "fetch", async (/** @type {URL} */ url, /** @type {RequestInit} */ init) => {
    const response = await realFetch(url, init);
    if (String(init.body).length > 30_000) throw new TypeError("the response is lost");
    return response;
  });
  await move(`${prefix}new`, "x".repeat(30_000));
  await notes.create("free", { text: "free" });
  await copy.sync();
  assert.deepEqual([(await refusals(copy))[0], await stored("free")], ["blocked", "free"]);
  line.mock.restore();
  await until(() => copy.sync().then(() => copy.state.refused === 0), "the group is sent");
  assert.equal(await moves.get(), 1);
});

test("a user has enough CPU time for a full group that edits each record many times", async () => {
  const { token } = await admin.tokens.create({ rights: [{ role: "write", prefix: "full/" }] });
  const user = new Grapevine({ nodes: admin.nodes, token, timeoutMs: 120_000 });
  const now = Date.now();
  const edit = { at: now, group: "full", collection: "maps", op: "patch" };
  const edits = Array.from({ length: 1_000 }, (_, rank) => ({ ...edit, id: uuid(), key: `full/${rank % 20}`, patch: { rank } }));
  await user.request("POST", "/v1/merge", { json: { now, edits } });
  assert.deepEqual(await user.maps.get("full/19"), { rank: 999 });
});

test("a record whose deletion is refused returns with its unsent edit", async (t) => {
  const { copy, notes, prefix, link, read } = await newUser(t);
  await admin.schemas.put(prefix, { properties: { approved: { readOnly: true } } });
  link.set("partitioned");
  await assert.rejects(copy.sync());
  await update(notes, "old", { text: "report" });
  await notes.delete(await read("old"));
  link.set("open");
  await untilSynced(copy);
  assert.equal((await read("old"))._state, "refused");
  await update(notes, "old", { rank: 1 });
  await copy.sync();
  assert.deepEqual(await admin.maps.get(`${prefix}old`), { text: "report", rank: 1 });
});
