// A kiosk that sells without a network: see docs/guides/local-copy.md.
// It reads one product code on each line, as a barcode scanner types them.
import { createInterface } from "node:readline";
import { DatabaseSync } from "node:sqlite";
import { Grapevine, LocalCopy, sqliteStorage, uuid } from "grapevine-client";

const { GRAPEVINE_NODE = "localhost:7801", GRAPEVINE_TOKEN, KIOSK = "1" } = process.env;
const client = new Grapevine({ nodes: GRAPEVINE_NODE.split(","), token: GRAPEVINE_TOKEN });
const copy = await LocalCopy.open(client, {
  storage: sqliteStorage(new DatabaseSync("kiosk.db")),
  collections: ["maps", "counters"],
  prefix: ["products/", `kiosks/${KIOSK}/`],
});
const products = copy.collection("products/");
const sales = copy.collection(`kiosks/${KIOSK}/sales/`);

// Only the first start needs a node.
if (!copy.state.complete.includes("maps")) await copy.sync();

for await (const code of createInterface({ input: process.stdin })) {
  const product = await products.get(code);
  if (!product) {
    console.log(`unknown product: ${code}`);
    continue;
  }
  await copy.batch((batch) => {
    batch.create(sales, uuid(), { code, cents: product.cents });
    batch.counter(`kiosks/${KIOSK}/cents`).increment(product.cents);
  });
  console.log(`sold: ${product.name}`);
}

await copy.flush().catch(({ message }) => console.log(`sales wait for the next start: ${message}`));
copy.close();
