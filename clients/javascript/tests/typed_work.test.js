// Ordinary use that must not lose a person's work.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { after, before, test } from "node:test";
import { attachmentsOf, Grapevine, uuid } from "../src/client.js";
import { applyEdits } from "../src/copy/edits.js";
import { versionAt } from "../src/copy/versions.js";
import { Cluster, later, Playground, program, until } from "./cluster.js";
import { openDevice, refusals, retrySetAside, untilSynced, update } from "./device.js";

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

const EMAIL = { properties: { email: { pattern: "@" } } };

/** Returns a new team with the open orders "1" and "2". @param {TestContext} t */
async function newTeam(t) {
  const prefix = `${uuid()}/`;
  for (const id of "12") await office.maps.put(prefix + id, { status: "open", text: "old" });
  const open = async (options = {}) => {
    const device = await openDevice(t, cluster.nodes[0], { prefix, ...options });
    /** @type {import("../src/client.js").Collection<any>} */
    const orders = device.copy.collection(prefix);
    const connect = () => {
      device.link.set("open");
      return untilSynced(device.copy);
    };
    return { ...device, orders, connect, disconnect: () => device.link.set("partitioned") };
  };
  /** @returns {Promise<any>} */
  const stored = (id = "1") => office.maps.get(prefix + id);
  /** The visible text of an order, and then its conflicts. */
  const texts = async () => [
    (await stored()).text,
    ...(await office.maps.conflicts(`${prefix}1`)).items.map(({ value }) => value),
  ];
  const photos = async (id = "1") => {
    const read = async (/** @type {{ file: string }} */ { file }) =>
      (await fetch(`${office.nodes[0]}/v1/files/${file}?record=${prefix}${id}`)).text();
    return (await Promise.all(attachmentsOf((await stored(id)).photos).map(read))).sort();
  };
  const setSchema = (/** @type {Record<string, unknown>} */ schema) => office.schemas.put(prefix, schema);
  return { prefix, open, stored, texts, photos, setSchema, ann: await open() };
}

/** Returns the bodies of the requests from now on. A firewall refuses those that have `blocked`. @param {TestContext} t @param {string} [blocked] */
function recordBodies(t, blocked) {
  /** @type {string[]} */
  const bodies = [];
  const realFetch = fetch;
  t.mock.method(globalThis, "fetch", async (/** @type {URL} */ url, /** @type {RequestInit} */ init = {}) => {
    const body = await new Response(init.body).text();
    bodies.push(body);
    return blocked && body.includes(blocked) ? new Response("Forbidden", { status: 403 }) : realFetch(url, init);
  });
  return bodies;
}

test("a text that has lost stays a conflict, whoever types next", async (t) => {
  const { ann, open, texts } = await newTeam(t);
  const bob = await open();
  bob.disconnect();
  await update(bob.orders, "1", { text: "bob" });
  await later();
  await update(ann.orders, "1", { text: "ann" });
  await ann.connect();
  for (const { orders, connect, read } of [bob, await open(), ann]) {
    await connect();
    await update(orders, "1", { text: `${(await read()).text}!` });
    await connect();
  }
  assert.deepEqual(await texts(), ["ann!!!", "bob"]);
});

test("a record that was created with a mistake and corrected arrives whole", async (t) => {
  const { ann, setSchema, stored } = await newTeam(t);
  await setSchema(EMAIL);
  ann.disconnect();
  await ann.orders.create("new", { email: "ann" });
  await assert.rejects(ann.copy.sync());
  await update(ann.orders, "new", { checks: { oil: true } });
  await update(ann.orders, "new", { email: "ann@example.org" });
  assert.equal((await ann.read("new"))._state, "waiting");
  await ann.connect();
  assert.deepEqual(await stored("new"), { email: "ann@example.org", checks: { oil: true } });
  assert.deepEqual([(await ann.read("new"))._state, await ann.orders.conflicts()], ["saved", []]);
});

test("records that a new schema refuses stay with the reason, and the missing field sends them", async (t) => {
  const { ann, setSchema, stored } = await newTeam(t);
  const checks = Object.fromEntries(Array.from({ length: 25 }, (_, item) => [item, true]));
  ann.disconnect();
  for (const id of "abcdefghij") {
    await ann.orders.create(id, { text: id });
    for (const item in checks) await update(ann.orders, id, { checks: { [item]: true } });
  }
  await setSchema({ required: ["site"] });
  await ann.connect();
  const refused = await ann.orders.list({ where: { _state: "refused" } });
  assert.deepEqual(
    refused.map((order) => [order.checks, order._refusal.reason]),
    Array(10).fill([checks, "/site is required"]),
  );
  for (const order of refused) await ann.orders.form(order).save({ site: "dock" });
  await ann.connect();
  for (const id of "abcdefghij") assert.deepEqual(await stored(id), { text: id, site: "dock", checks });
});

test("a correction conflicts with a colleague's text that it hides, but not with one that it shows", async (t) => {
  const { ann, prefix, setSchema, texts } = await newTeam(t);
  await setSchema({ properties: { text: { maxLength: 5 } } });
  await update(ann.orders, "1", { text: "too long" });
  await office.maps.patch(`${prefix}1`, { text: "bob", status: "late" });
  await ann.connect();
  await update(ann.orders, "1", { text: "ann", status: "done" });
  await ann.connect();
  assert.deepEqual((await texts()).sort(), ["ann", "bob"]);
});

test("a pending edit of a field named $replace keeps its version", () => {
  const edit = /** @type {any} */ ({ collection: "maps", op: "patch", patch: { $replace: "ann" }, version: "old", seq: 1 });
  const shown = applyEdits({ fields: { $replace: "bob" }, version: "new" }, [edit]);
  assert.equal(versionAt(shown ?? {}, ["$replace"]), "old");
});

// JavaScript sorts keys that are numbers, so their order in an object says nothing about their age.
for (const [hiding, other] of ["ab", "52"])
  for (const isRetyped of [false, true])
    test(`a new object keeps the hidden text ${hiding}${isRetyped ? ", after a second mistake" : ""}`, async (t) => {
      const { ann, prefix, setSchema, stored } = await newTeam(t);
      await office.maps.patch(`${prefix}1`, { parts: { z: "old" } });
      await setSchema({ properties: { parts: { additionalProperties: { maxLength: 5 } } } });
      await ann.connect();
      await update(ann.orders, "1", { parts: { [hiding]: "too long" } });
      await office.maps.patch(`${prefix}1`, { parts: { [hiding]: "bob" } });
      await ann.connect();
      await update(ann.orders, "1", { parts: { [other]: "ann" } });
      await office.maps.patch(`${prefix}1`, { status: "late" });
      await ann.connect();
      if (isRetyped) await update(ann.orders, "1", { parts: { [hiding]: "still too long" } });
      await later();
      await update(ann.orders, "1", { parts: { $replace: { [hiding]: "ann" } } });
      await ann.connect();
      const { items } = await office.maps.conflicts(`${prefix}1`);
      assert.deepEqual([(await stored()).parts, items.map(({ value }) => value)], [{ [hiding]: "ann" }, ["bob"]]);
    });

test("each field of a pending change keeps its own time", async (t) => {
  const { ann, prefix, stored } = await newTeam(t);
  ann.disconnect();
  await assert.rejects(ann.copy.sync());
  await update(ann.orders, "1", { text: "ann", status: "early" });
  await later();
  await office.maps.patch(`${prefix}1`, { text: "bob", status: "bob" });
  await later();
  await update(ann.orders, "1", { status: "late" });
  await ann.connect();
  assert.deepEqual(await stored(), { text: "bob", status: "late" });
});

test("an unsent photo arrives after it has moved, and after its detach was undone", async (t) => {
  const { ann, photos } = await newTeam(t);
  ann.disconnect();
  for (const id of "12") {
    const photo = await ann.orders.attach("1", "photos", new Blob([id]));
    await ann.orders.detach("1", "photos", photo);
    await update(ann.orders, id, { photos: { [photo.file.slice(-36)]: photo } });
  }
  await assert.rejects(ann.copy.flush(), { kind: "unreachable" });
  await ann.connect();
  await ann.copy.flush();
  assert.deepEqual([await photos("1"), await photos("2")], [["1"], ["2"]]);
});

test("saving a whole form keeps a photo that was attached meanwhile", async (t) => {
  const { ann, photos, texts } = await newTeam(t);
  const record = await ann.orders.get("1");
  await ann.orders.attach("1", "photos", new Blob(["x".repeat(1_500_000)]));
  await ann.orders.form(record).save({ ...record, text: "report" });
  await ann.copy.flush();
  ann.copy.close();
  assert.deepEqual([(await photos())[0].length, await texts()], [1_500_000, ["report"]]);
});

test("signatures reach an order that has left the filter, and a refused order stays in it", async (t) => {
  const { open, prefix, photos, setSchema } = await newTeam(t);
  await setSchema(EMAIL);
  const { orders, copy, ids } = await open({ where: { [prefix]: { status: "open" } } });
  await update(orders, "1", { status: "done" });
  await update(orders, "2", { status: "done", email: "bad" });
  for (const signature of ["ann", "bob"]) {
    await copy.sync();
    await orders.attach("1", "photos", new Blob([signature]));
  }
  await copy.flush();
  assert.deepEqual([await photos(), await ids()], [["ann", "bob"], ["2"]]);
});

for (const id of ["1", "new"])
  test(`400 offline saves of the order ${id} upload its text once`, async (t) => {
    const { ann, stored } = await newTeam(t);
    const bodies = recordBodies(t);
    const text = "x".repeat(20_000);
    ann.disconnect();
    if (id === "new") await ann.orders.create(id, { text });
    const form = ann.orders.form(await ann.orders.get(id));
    for (let count = 1; count <= 400; count++) await form.save({ text: text + count });
    await ann.connect();
    assert.equal((await stored(id)).text, `${text}400`);
    t.diagnostic(`${bodies.join("").length} bytes`);
    assert(bodies.join("").length < 22_000);
  });

test("a text that a firewall blocks is corrected or discarded like any refusal, and flush ends", async (t) => {
  const { ann, texts } = await newTeam(t);
  recordBodies(t, "DROP TABLE");
  for (const id of "12") await update(ann.orders, id, { text: "DROP TABLE" });
  await ann.orders.attach("1", "photos", new Blob(["DROP TABLE"]));
  await ann.copy.flush();
  assert.deepEqual([await refusals(ann.copy), ann.copy.state.failedFiles], [["blocked", "blocked"], 1]);
  await update(ann.orders, "1", { text: "drop-leaf table" });
  await ann.orders.discard("2");
  await ann.connect();
  assert.deepEqual([await texts(), (await ann.read("2")).text, await ann.copy.pending()], [["drop-leaf table"], "old", []]);
});

test("a till repeats the counts that died with its shop, and guesses none", async (t) => {
  const fleet = await Cluster.start(2);
  t.after(() => fleet.close());
  const [hub, shop] = fleet.nodes;
  const { counters } = new Grapevine({ nodes: hub.url });
  for (const key of ["tea", "jam"]) await counters.increment(key, 101);
  const { copy, client, link } = await openDevice(t, shop);
  for (const key of ["tea", "jam"]) await copy.counter(key).decrement();
  await copy.sync();
  await fleet.agreed();
  await hub.kill();
  await copy.counter("tea").decrement(3);
  // After so much data, the count is no longer among the last edits.
  await copy.collection("").create("log", { text: "x".repeat(300_000) });
  await copy.sync();
  link.set("partitioned");
  await shop.kill();
  await hub.start(["--token-wait-ms", "50"]);
  await counters.decrement("jam", 5);
  execFileSync(program, ["cluster", "forget", shop.name, "--node", hub.url], { stdio: "pipe" });
  client.addNode(hub.url);
  await until(async () => (await untilSynced(copy, 60)) && !copy.state.isBehind, "the loss is known", 60);
  await retrySetAside(copy);
  await copy.sync();
  for (const [key, value] of Object.entries({ tea: 97, jam: 95 }))
    assert.deepEqual([(await counters.get(key)).value, await copy.counter(key).get()], [value, value]);
});

test("an own text that has lost stays a conflict, also if a node that is behind gets it again", async (t) => {
  const nodes = await Playground.start("--token-wait-ms", "50");
  t.after(() => nodes.close());
  const { maps } = new Grapevine({ nodes: nodes.urls[0] });
  await maps.put("1", { text: "old" });
  await nodes.heal();
  await nodes.cut("node-1");
  const { copy, client, notes, link } = await openDevice(t, { http: new URL(nodes.urls[0]).host });
  link.set("partitioned");
  await update(notes, "1", { text: "bob" });
  await later();
  await maps.patch("1", { text: "ann" });
  link.set("open");
  await untilSynced(copy);
  const form = notes.form((await notes.get("1")) ?? assert.fail());
  client.addNode(nodes.urls[1]);
  link.set("partitioned");
  for (const text of ["ann!", "ann!!"]) {
    await form.save({ text });
    await untilSynced(copy, 60);
  }
  // This node has nothing else yet. A text that it has cancelled would be cancelled everywhere.
  assert.deepEqual(
    (await notes.conflicts()).map(({ other }) => other.value),
    ["bob"],
  );
});

test("creating a record again that has left the filter erases nothing", async (t) => {
  const { open, prefix, texts, stored } = await newTeam(t);
  const { orders, connect } = await open({ where: { [prefix]: { status: "open" } } });
  await update(orders, "1", { status: "done", text: "report", hours: 3 });
  await connect();
  await orders.create("1", { status: "open", text: "" });
  await connect();
  assert.deepEqual([(await texts()).sort(), (await stored()).hours], [["", "done", "report"], 3]);
});

test("discarding a group keeps the later work on its other records", async (t) => {
  const { ann, prefix, setSchema, stored } = await newTeam(t);
  await setSchema(EMAIL);
  const [first, second] = (await ann.orders.list()).map((order) => ann.orders.form(order));
  await ann.copy.batch((batch) => [batch.save(first, { status: "done" }), batch.save(second, { email: "bad" })]);
  await ann.connect();
  await first.save({ status: "review", text: "report" });
  await ann.orders.discard("2", { with: [`${prefix}1`] });
  await ann.connect();
  assert.deepEqual(await stored(), { status: "review", text: "report" });
});

test("the refusal of a group that was discarded during its request stops no later work", async (t) => {
  const { ann, prefix, setSchema, stored } = await newTeam(t);
  await setSchema(EMAIL);
  const [first, second] = (await ann.orders.list()).map((order) => ann.orders.form(order));
  await ann.copy.batch((batch) => [batch.save(first, { status: "done" }), batch.save(second, { email: "bad" })]);
  await ann.connect();
  /** @type {Promise<void>[]} */
  const syncs = [];
  const realFetch = fetch;
  t.mock.method(globalThis, "fetch", async (/** @type {URL} */ url, /** @type {RequestInit} */ init = {}) => {
    if (!syncs.length && (await new Response(init.body).text()).includes("report")) {
      await ann.orders.discard("2", { with: [`${prefix}1`] });
      syncs.push(ann.copy.sync());
    }
    return realFetch(url, init);
  });
  await first.save({ status: "review", text: "report" });
  await until(async () => syncs.length > 0, "the change is sent");
  await syncs[0];
  assert.deepEqual(await refusals(ann.copy), []);
  assert.deepEqual(await stored(), { status: "review", text: "report" });
});

test("a batch corrects a batch that a firewall blocks, and both count", async (t) => {
  const { ann, prefix, texts } = await newTeam(t);
  recordBodies(t, "DROP TABLE");
  const form = ann.orders.form(await ann.read());
  const counts = [];
  for (const text of ["DROP TABLE", "DROP TABLES", "table"]) {
    await ann.copy.batch((batch) => [batch.save(form, { text }), batch.counter(prefix).increment()]);
    await ann.connect();
    counts.push((await office.counters.get(prefix)).value);
  }
  assert.deepEqual([await texts(), counts], [["table"], [0, 0, 3]]);
});

test("a form can clear the only field of its record, and fill it again", async (t) => {
  const { ann, texts } = await newTeam(t);
  const form = ann.orders.form(await ann.read());
  for (const text of [undefined, "new"]) {
    await form.save({ status: undefined, text });
    await ann.connect();
  }
  assert.deepEqual(await texts(), ["new"]);
});
