// Prints the database of a local copy with edits that wait, for `record_fixtures.py`.
// Usage: node record_copy.js URL TOKEN
import "fake-indexeddb/auto";
import { Grapevine, LocalCopy } from "../src/client.js";
import { resultOf } from "../src/copy/storage/indexed_db.js";
import { saveDraft } from "../src/copy/sync/pending.js";
import { editCurrent } from "./device.js";

const [nodes, token] = process.argv.slice(2);
const copy = await LocalCopy.open(new Grapevine({ nodes, token, rounds: 1 }), { prefix: "logged" });
await copy.sync();

let request;
globalThis.fetch = async (url, options) => {
  // A copy sends counts only after a node has responded.
  if (String(url).endsWith("/healthz")) return Response.json({}, { headers: { "Grapevine-Api": "1" } });
  if (options?.body) request = JSON.parse(String(options.body));
  throw new TypeError("the network is down");
};
const key = "logged";
await editCurrent(copy, { collection: "contacts", key, op: "patch", patch: { nickname: "offline" } });
await editCurrent(copy, { collection: "contacts", key: "joan", op: "create", contact: { name: "Joan" } });
await editCurrent(copy, { collection: "kv", key, op: "put", text: "offline" });
await editCurrent(copy, { collection: "counters", key, op: "increment", by: 7 });
await editCurrent(copy, { collection: "maps", key, op: "patch", patch: { offline: true } });
await editCurrent(copy, { collection: "sets", key, op: "patch", patch: { remove: ["b"] } });
await copy.session.changeQueue((tables) => saveDraft(tables, { collection: "kv", key, op: "put", text: "unfinished" }));
await copy.sync().catch(() => {});
copy.close();

const database = await resultOf(indexedDB.open("grapevine"));
const stores = [];
for (const name of database.objectStoreNames) {
  const store = database.transaction(name).objectStore(name);
  const indexes = [...store.indexNames].map((index) => [index, store.index(index).keyPath, store.index(index).multiEntry]);
  const keys = await resultOf(store.getAllKeys());
  const rows = await resultOf(store.getAll());
  const { keyPath, autoIncrement } = store;
  stores.push({ name, keyPath, autoIncrement, indexes, keys, rows });
}
console.log(JSON.stringify({ version: database.version, stores, request }));
