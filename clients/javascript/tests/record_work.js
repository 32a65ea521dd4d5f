// Prints the rows of a local copy with all kinds of unsent work, for `record_fixtures.py`.
// `upgrade.test.js` says what a later client must make of them.
// Usage: GRAPEVINE=PROGRAM node record_work.js
import "fake-indexeddb/auto";
import { Grapevine, LocalCopy } from "../src/client.js";
import { resultOf } from "../src/copy/storage/indexed_db.js";
import { saveDraft } from "../src/copy/sync/pending.js";
import { Cluster, Link } from "./cluster.js";
import { untilSynced, update } from "./device.js";

const cluster = await Cluster.start(1);
const { maps, schemas } = new Grapevine({ nodes: cluster.nodes[0].url });
await schemas.put("orders/", { required: ["site"] });
await maps.put("orders/lost", { site: "quay" });
const link = await Link.to(cluster.nodes[0].http);
const copy = await LocalCopy.open(new Grapevine({ nodes: link.url, rounds: 1 }), { collections: ["maps", "counters"] });
const orders = copy.collection("orders/");
await copy.sync();

link.set("partitioned");
await orders.create("refused", { text: "first", checks: {} });
await copy.batch((batch) => {
  batch.create(orders, "group", { text: "sale" });
  batch.counter("tea").increment(-7);
});
await update(orders, "lost", { site: "pier" });
await maps.delete("orders/lost");
link.set("open");
await untilSynced(copy);
for (const check of ["oil", "horn"]) await update(orders, "refused", { checks: { [check]: true } });
await copy.sync();

link.close();
await orders.create("waiting", { site: "dock" });
await orders.attach("waiting", "photos", new TextEncoder().encode("photo"));
const draft = /** @type {const} */ ({ collection: "maps", key: "orders/draft", op: "put", fields: { site: "yard" } });
await copy.session.changeQueue((tables) => saveDraft(tables, draft));
copy.close();
await cluster.close();

const database = await resultOf(indexedDB.open("grapevine"));
/** @type {Record<string, unknown[]>} */
const tables = {};
for (const name of ["edits", "setAside", "meta", "files", "parts", "uploads"]) {
  const store = database.transaction(name).objectStore(name);
  const [keys, rows] = await Promise.all([resultOf(store.getAllKeys()), resultOf(store.getAll())]);
  tables[name] = rows.map((row, index) => [keys[index], name === "parts" ? [...row] : row]);
}
console.log(JSON.stringify(tables));
