// The client of 0.5.0 has written `unsent_work.json`: a refused record with its later ticks, a refused
// group, a record and a photo that wait, a draft, and a record and a count that were set aside.
// The record "again" was refused, and then saved with another text.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { attachmentsOf, Grapevine } from "../src/client.js";
import { indexedDbStorage } from "../src/copy/storage/indexed_db.js";
import { Cluster } from "./cluster.js";
import { openDevice } from "./device.js";

const QUEUE = { keyPath: "seq", autoIncrement: true };
/** @type {import("../src/copy/storage/interface.js").Schema} */
const SCHEMA = {
  version: 3,
  tables: {
    entities: { keyPath: ["collection", "key"], indexes: { terms: "terms" }, multiEntry: true },
    edits: { ...QUEUE, indexes: { entity: ["collection", "key"] } },
    outcomes: QUEUE,
    meta: {},
    files: { keyPath: "id" },
    parts: {},
    uploads: { keyPath: "id" },
  },
};

/** @param {string} name */
async function createOldCopy(name) {
  const text = readFileSync(new URL("../../../tests/data/releases/0.5.0/unsent_work.json", import.meta.url), "utf8");
  // The edits must not be too old, and must keep their order.
  const shiftMs = Date.now() - Date.parse(JSON.parse(text).edits.at(-1)[1].at);
  const recorded = JSON.parse(text, (name, value) => {
    if (name === "at" && typeof value === "string") return new Date(Date.parse(value) + shiftMs).toISOString();
    return name === "mergedMs" ? value + shiftMs : value;
  });
  const database = await indexedDbStorage.open(name, SCHEMA);
  await database.write(Object.keys(recorded), (tables) => {
    for (const [table, rows] of Object.entries(recorded))
      for (const [key, row] of rows)
        tables[table].put(table === "parts" ? Uint8Array.from(row) : row, SCHEMA.tables[table].keyPath ? undefined : key);
  });
  database.close();
}

test("a copy of 0.5.0 loses no edit, outcome or photo, and sends no guessed count", async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.close());
  const { maps, counters, kv, schemas } = new Grapevine({ nodes: cluster.nodes[0].url });
  await schemas.put("orders/", { required: ["site"] });
  await createOldCopy("old");
  const { copy } = await openDevice(t, cluster.nodes[0], { name: "old" });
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
  for (const { seq } of await copy.setAside()) await copy.resend(seq);
  await copy.flush();
  assert.deepEqual(await Promise.all(["refused", "group", "draft", "lost"].map((id) => maps.get(`orders/${id}`))), [
    { site: "dock", text: "first", checks: { oil: true, horn: true } },
    { site: "dock", text: "sale" },
    { site: "yard" },
    { site: "pier" },
  ]);
  assert.equal((await maps.get("orders/again"))?.text, "final");
  const [{ file }] = attachmentsOf((await maps.get("orders/waiting"))?.photos);
  assert.equal(await (await kv.get(`${file}/000000`))?.text(), "photo");
  assert.deepEqual(
    [(await counters.get("tea")).value, await copy.pending(), (await orders.conflicts()).map(({ other }) => other.value)],
    [-7, [], ["first try"]],
  );
});
