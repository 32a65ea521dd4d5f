// Writes one invoice for each approved order: see docs/guides/work-orders.md.
import { link, mkdir, open, readFile, rm, writeFile } from "node:fs/promises";
import { Grapevine, uuid } from "grapevine-client";

const nodes = process.argv[2] ?? "127.0.0.1:7801";
const client = new Grapevine({ nodes, token: (await readFile("office.token", "utf8")).trim() });
await mkdir("invoices", { recursive: true });

const where = { billed: null, approved_hours: { gte: 0 } };
for await (const { key, fields } of client.maps.find({ prefix: "acme/orders/", where })) {
  const isNew = await createInvoice(key, fields.approved_hours);
  await client.maps.patch(key, { billed: true });
  console.log(`${key}: ${isNew ? "new invoice" : "has an invoice already"}`);
}

/** Stands for your accounting system. Returns false if the order has an invoice already. */
async function createInvoice(key, hours) {
  const draft = `${uuid()}.tmp`;
  await writeFile(draft, `${key}: ${hours} hours\n`, { flush: true });
  try {
    // A link appears with its whole content, and fails if its name exists.
    await link(draft, `invoices/${encodeURIComponent(key)}`);
    return true;
  } catch (error) {
    if (error.code !== "EEXIST") throw error;
    return false;
  } finally {
    await rm(draft);
    // The invoice must be durable before the order says so.
    const folder = await open("invoices");
    await folder.sync().finally(() => folder.close());
  }
}
