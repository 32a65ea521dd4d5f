// A till with a local copy, in a shop that has only its own data.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Grapevine, LocalCopy, sqliteStorage, uuid } from "../src/client.js";
import { Cluster, Link, until } from "./cluster.js";
import { Database } from "./sqlite.js";

test("a till keeps its edits when it changes between its shop and a hub, and when the scope changes", async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.close());
  const [hub] = cluster.nodes;
  const admin = new Grapevine({ nodes: hub.url });
  admin.token = (await admin.tokens.createFirst()).token;
  await admin.maps.put("catalog/tea", { cents: 250 });
  await admin.maps.put("offers/jam", { cents: 90 });
  const { invitation } = await admin.cluster.invite({ kind: "leaf", read: ["catalog/"], write: ["shops/{name}/"] });
  const { token } = await admin.tokens.create({ name: "till", role: "write" });
  const shop = await cluster.join("oslo", invitation);
  const converged = () => until(async () => (await admin.cluster.converged({ wait: 5 })).converged, "the nodes agree", 60);
  await converged();

  const links = await Promise.all([shop, hub].map(({ http }) => Link.to(http)));
  t.after(() => links.map((link) => link.close()));
  /** @param {number} up */
  const connect = (up) => links.map((link, index) => link.set(index === up ? "open" : "partitioned"));
  connect(0);
  const client = new Grapevine({ nodes: links.map(({ url }) => url), token });
  const storage = sqliteStorage(new Database(":memory:"));
  const copy = await LocalCopy.open(client, { storage, collections: ["maps", "counters"] });
  t.after(() => copy.close());
  const receipts = copy.collection("shops/oslo/receipts/");
  const sync = () =>
    until(
      () =>
        copy.sync().then(
          () => true,
          () => false,
        ),
      "the copy syncs",
      60,
    );
  await sync();
  await receipts.create("open", { items: 0 });

  for (const [index, up] of [0, 1, 0, 1, 0].entries()) {
    connect(-1);
    const open = (await receipts.get("open")) ?? assert.fail("the receipt is gone");
    await copy.batch((batch) => {
      batch.save(receipts.form(open), { items: index + 1 });
      batch.create(receipts, uuid(), { cents: 250 });
      batch.counter("shops/oslo/sales").increment(1);
    });
    connect(up);
    await sync();
    await converged();
    assert.equal(Boolean(await copy.collection("offers/").get("jam")), up === 1);
  }

  await admin.cluster.setReadPrefixes("oslo", ["offers/"]);
  await converged();
  await sync();
  assert.equal(await copy.collection("catalog/").get("tea"), undefined);
  assert.equal((await copy.collection("offers/").get("jam"))?.cents, 90);
  assert.equal((await admin.counters.get("shops/oslo/sales")).value, 5);
  const { items } = await admin.maps.list({ prefix: "shops/" });
  assert.equal(items.length, 6);
  assert.deepEqual(
    items.filter(({ key }) => key.endsWith("open")).map(({ fields, conflicts }) => [fields, conflicts]),
    [[{ items: 5 }, 0]],
  );
});
