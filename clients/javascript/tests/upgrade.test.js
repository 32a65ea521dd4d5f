// The client of each release has written its `unsent_work.json`: a refused record with its later ticks, a
// refused batch, a record and a photo that wait, a draft, and a record that was set aside. In 0.5.0, a count
// was set aside too, and the record "again" was refused, and then saved with another text.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { attachmentsOf, Grapevine } from "../src/client.js";
import { indexedDbStorage } from "../src/copy/storage/indexed_db.js";
import { Cluster } from "./cluster.js";
import { openDevice, retrySetAside } from "./device.js";

const RELEASES = new URL("../../../tests/data/releases/", import.meta.url);
const QUEUE = { keyPath: "seq", autoIncrement: true };
const ENTITY = ["collection", "key"];
const TABLES = {
  entities: { keyPath: ENTITY, indexes: { terms: "terms" }, multiEntry: true },
  edits: { ...QUEUE, indexes: { entity: ENTITY } },
  outcomes: QUEUE,
  meta: {},
  files: { keyPath: "id" },
  parts: {},
  uploads: { keyPath: "id" },
};
const EDIT_INDEXES = { entity: ENTITY, group: "group", state: "state", refusal: "refusal.kind" };
/** @param {Record<string, string | string[]>} indexes */
const tablesWith = (indexes) => ({ ...TABLES, edits: { ...QUEUE, indexes }, counts: QUEUE, setAside: QUEUE });
/** @type {Record<string, import("../src/copy/storage/interface.js").Schema>} */
const SCHEMAS = {
  "0.5.0": { version: 3, tables: TABLES },
  "0.6.0": { version: 5, tables: tablesWith(EDIT_INDEXES) },
  "0.7.0": { version: 6, tables: tablesWith({ ...EDIT_INDEXES, members: "members" }) },
  "0.8.0": {
    version: 7,
    tables: tablesWith({ entity: ENTITY, batch: "batch", state: "state", refusal: "refusal.kind", members: "members" }),
  },
};

/** @param {string} release It is also the name of the copy. */
async function createOldCopy(release) {
  const schema = SCHEMAS[release];
  const text = readFileSync(new URL(`${release}/unsent_work.json`, RELEASES), "utf8");
  // The edits that were sent must not be too old, and all must keep their order.
  const shiftMs = Date.now() - Date.parse(JSON.parse(text).edits.at(-1)[1].at);
  const recorded = JSON.parse(text, (name, value) => {
    if (name === "at" && typeof value === "string") return new Date(Date.parse(value) + shiftMs).toISOString();
    return name === "mergedMs" ? value + shiftMs : value;
  });
  const database = await indexedDbStorage.open(release, schema);
  await database.write(Object.keys(recorded), (tables) => {
    for (const [table, rows] of Object.entries(recorded))
      for (const [key, row] of rows)
        tables[table].put(table === "parts" ? Uint8Array.from(row) : row, schema.tables[table].keyPath ? undefined : key);
  });
  database.close();
}

for (const release of readdirSync(RELEASES))
  test(`a copy of ${release} loses no edit, outcome or photo, and sends no guessed count`, async (t) => {
    const cluster = await Cluster.start(1);
    t.after(() => cluster.close());
    const { maps, counters, kv, schemas } = new Grapevine({ nodes: cluster.nodes[0].url });
    await schemas.put("orders/", { required: ["site"] });
    await createOldCopy(release);
    const { copy } = await openDevice(t, cluster.nodes[0], { name: release });
    const orders = copy.collection("orders/");
    const refused = await orders.list({ where: { _state: "refused" } });
    assert.deepEqual(
      refused.map(({ _id, _refusal }) => [_id, _refusal?.errors[0].path]),
      [
        ["group", "/site"],
        ["refused", "/site"],
      ],
    );
    for (const order of refused) await orders.form(order).save({ site: "dock" });
    await retrySetAside(copy);
    await copy.flush();
    assert.deepEqual(await Promise.all(["refused", "group", "draft", "lost"].map((id) => maps.get(`orders/${id}`))), [
      { site: "dock", text: "first", checks: { oil: true, horn: true } },
      { site: "dock", text: "sale" },
      { site: "yard" },
      { site: "pier" },
    ]);
    const hasAgain = release === "0.5.0";
    assert.equal((await maps.get("orders/again"))?.text, hasAgain ? "final" : undefined);
    const [{ file }] = attachmentsOf((await maps.get("orders/waiting"))?.photos);
    assert.equal(await (await kv.get(`${file}/000000`))?.text(), "photo");
    assert.deepEqual(
      [(await counters.get("tea")).value, await copy.pending(), (await orders.conflicts()).map(({ other }) => other.value)],
      [-7, [], hasAgain ? ["first try"] : []],
    );
  });

test("an index of 0.7.0 is built again", async (t) => {
  const database = await indexedDbStorage.open("indexed", SCHEMAS["0.7.0"]);
  await database.write(["entities", "meta"], ({ entities, meta }) => {
    meta.put([{ prefix: "orders/", path: "due", declaredMs: Date.now() }], "indexes");
    for (const [id, due] of Object.entries({ a: "2027-02-01", b: "2027-01-01" }))
      entities.put({ collection: "maps", key: `orders/${id}`, value: { fields: { due } }, terms: [["orders/", "due", 3, due]] });
  });
  database.close();
  const { copy } = await openDevice(t, { http: "127.0.0.1:1" }, { name: "indexed", isOffline: true });
  const orders = copy.collection("orders/", { indexes: ["due"] });
  await orders.indexesReady();
  assert.deepEqual(
    (await orders.list({ order: "due", limit: 1 })).map(({ _id }) => _id),
    ["b"],
  );
});
