// The client tries, stores and deletes schemas.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Grapevine } from "../src/client.js";
import { Cluster } from "./cluster.js";

test("a schema is checked, stored and deleted, also by a client with a write concern", async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.close());
  const { maps, schemas } = new Grapevine({ nodes: cluster.nodes[0].url, writeConcern: "all" });
  const prefix = "teams/*/";
  const schema = { required: ["title"] };
  await maps.put("teams/red/1", { status: 42 });
  const { items } = await schemas.check(prefix, schema);
  assert.deepEqual(items, [{ key: "teams/red/1", errors: [{ path: "/title", reason: "is required" }] }]);
  await schemas.put(prefix, schema);
  assert.deepEqual(await schemas.get(prefix), schema);
  assert.deepEqual((await schemas.list()).items, [{ prefix, schema, indexes: [] }]);
  await schemas.delete(prefix);
  assert.equal(await schemas.get(prefix), undefined);
});
