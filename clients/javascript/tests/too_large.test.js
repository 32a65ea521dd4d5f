// JSON needs six bytes for a control character, so a record can be too large for a response.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { Grapevine, uuid } from "../src/client.js";
import { Cluster, program } from "./cluster.js";
import { openDevice } from "./device.js";

test("a record with too much JSON stops no copy, no list and no dump", async (context) => {
  const cluster = await Cluster.start(1);
  context.after(() => cluster.close());
  const [node] = cluster.nodes;
  const admin = new Grapevine({ nodes: node.url, timeoutMs: 120_000 });
  admin.token = (await admin.tokens.createFirst()).token;
  const { token } = await admin.tokens.create({ rights: [{ role: "write", prefix: "team/" }] });
  const text = "\u0001".repeat(1_000_000);
  // A load has no limit, like the merge of edits from several nodes.
  const load = (/** @type {string} */ key, /** @type {object} */ fields) =>
    admin.request("POST", "/v1/metadata", { json: { items: [{ collection: "maps", key, data: { fields } }] } });
  for (const name of "abcdef") await load("team/huge", { [name]: text });
  const { client, copy, ids } = await openDevice(context, node, { token, prefix: "team/" });
  await assert.rejects(client.maps.patch("team/huge", { g: text }), { status: 413 });
  const hidden = { collection: "maps", key: "team/hidden", op: "patch", creates: [], at: 0 };
  for (const [name, status] of Object.entries({ a: "applied", b: "applied", c: "rejected" })) {
    const json = { now: 0, edits: [{ ...hidden, id: uuid(), patch: { [name]: text } }] };
    assert.equal(Object(await client.request("POST", "/v1/merge", { json })).results[0].status, status);
  }
  await client.maps.put("team/small", { text: "hi" });
  await copy.sync();
  assert.deepEqual([await ids(), copy.state.tooLarge, copy.state.deferred], [["small"], ["team/huge"], 0]);
  const [huge, small] = (await client.maps.list({ prefix: "team/" })).items;
  assert.deepEqual([huge.errors?.length, small.key], [1, "team/small"]);
  const options = { env: { GRAPEVINE_TOKEN: admin.token }, maxBuffer: Infinity };
  const { stdout } = await promisify(execFile)(program, ["dump", "--node", node.url], options);
  assert(stdout.length > 36_000_000 && stdout.includes("team/small"));

  await client.maps.patch("team/huge", { a: "", b: null, c: null, d: null, e: null, f: null });
  await copy.sync();
  assert.deepEqual([await ids(), copy.state.tooLarge], [["huge", "small"], []]);
  copy.close();
  // Each of these fits, but all together do not.
  for (const name of "abcdef") await client.kv.put(`team/${name}`, text);
  const keys = [];
  for (let since = /** @type {string | null | undefined} */ (undefined); since !== null;) {
    /** @type {import("../src/api.js").ChangesPage} */
    const page = await client.request("GET", "/v1/changes", { query: { collection: "kv", since } });
    keys.push(...page.items.flatMap(({ key, value }) => (value?.text === text ? key.at(-1) : [])));
    since = page.next;
  }
  assert.deepEqual(keys.sort(), [..."abcdef"]);
});
