// Prints the rows of a local copy whose guard hides a revocation, for `old_guards.test.js`. Only the client and
// the program of 0.8.0 store such a copy.
// Usage: GRAPEVINE=PROGRAM node record_guard.js
import assert from "node:assert/strict";
import { resultOf } from "../src/copy/storage/indexed_db.js";
import { update } from "./device.js";
import { hideRevocation, startSharing, User } from "./sharing.js";

const { cluster } = await startSharing();
const ann = new User({ after() {} }, cluster, { sub: "ann" });
await hideRevocation(ann);
await ann.open();
await ann.copy.sync();
const boards = ann.copy.collection("users/ann/boards/");
assert.deepEqual((await boards.get("7")).members, { "sub:bob": "read" });
ann.connect(0, "offline");
await boards.create("7/card", { text: "unsent" });
await update(boards, "8", { title: "Unsent" });
ann.copy.close();
await cluster.close();

const database = await resultOf(indexedDB.open(ann.device));
/** @type {Record<string, unknown[]>} */
const tables = {};
for (const name of ["entities", "edits", "meta"]) {
  const store = database.transaction(name).objectStore(name);
  const [keys, rows] = await Promise.all([resultOf(store.getAllKeys()), resultOf(store.getAll())]);
  tables[name] = rows.map((row, index) => [keys[index], row]);
}
console.log(JSON.stringify(tables));
