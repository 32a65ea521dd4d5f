// The work of a user can be counted, kept and sent without an open copy.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Grapevine, LocalCopy, StoredCopy, sendEdit, uuid } from "../src/client.js";
import { Cluster, Link, until } from "./cluster.js";
import "./device.js";

/** @type {Cluster} */
let cluster;
/** @type {Grapevine} */
let admin;

before(async () => {
  cluster = await Cluster.start(1);
  admin = new Grapevine({ nodes: cluster.nodes[0].url });
  admin.token = (await admin.tokens.createFirst()).token;
});
after(() => cluster.close());

/** @param {string} name */
async function userCalled(name) {
  const { token } = await admin.tokens.create({ name, role: "write" });
  const client = new Grapevine({ nodes: cluster.nodes[0].url, token });
  return { client, identity: /** @type {import("../src/types.js").Identity} */ (await client.tokens.own()) };
}

test("a draft that is saved after a sign-out waits for its user alone", async (t) => {
  const name = uuid();
  const [ann, bob] = [await userCalled("ann"), await userCalled("bob")];
  await admin.kv.put("letter", "secret");
  const copy = await LocalCopy.open(ann.client, { name });
  t.after(() => copy.close());
  await copy.sync();
  const stored = new StoredCopy(String(copy.id));
  await stored.clear();
  await until(() => copy.id === undefined, "the open copy is signed out");
  assert.deepEqual(await copy.list("kv"), []);
  await stored.saveDraft({ collection: "kv", key: "letter", op: "put", text: "half" });
  assert.deepEqual(await stored.unsent(), { waiting: 0, refused: 0, setAside: 1 });
  assert.equal(await StoredCopy.find(bob.client.token, { name, identity: bob.identity }), undefined);

  // Her next token is unknown to the device, and no node responds.
  const { client, identity } = await userCalled("ann");
  assert.equal((await StoredCopy.find(client.token, { name, identity }))?.id, stored.id);
  const link = await Link.to(cluster.nodes[0].http);
  const offline = new Grapevine({ nodes: link.url, token: client.token });
  link.close();
  const next = await LocalCopy.open(offline, { name, identity });
  t.after(() => next.close());
  assert.deepEqual(await next.pending({ collection: "kv", key: "other" }), []);
  const [draft] = await next.pending({ collection: "kv", key: "letter" });
  assert.deepEqual([draft.refusal?.kind, draft.edits[0].text], ["draft", "half"]);
  await stored.discardEdits();
  await until(() => next.state.setAside === 0, "the open copy has no draft");
});

test("an edit without a copy merges, or returns its refusal", async () => {
  await admin.schemas.put("beds/", { properties: { room: { type: "string" } } });
  await admin.maps.put("beds/1", { room: "A", ward: "East" });
  const edit = /** @type {const} */ ({ collection: "maps", key: "beds/1", op: "patch" });
  const refusal = await sendEdit(admin, { ...edit, patch: { room: 7 } });
  assert.equal(refusal?.errors?.length, 1);
  assert.equal(await sendEdit(admin, { ...edit, patch: { bed: "2" } }), undefined);
  assert.deepEqual({ ...(await admin.maps.get("beds/1")) }, { room: "A", ward: "East", bed: "2" });
});
