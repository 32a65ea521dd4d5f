// A copy and its waiting edits belong to one user.
import assert from "node:assert/strict";
import { generateKeyPairSync, sign } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { Grapevine, uuid } from "../src/client.js";
import { Cluster, until } from "./cluster.js";
import { openDevice } from "./device.js";

const ISSUER = "https://login.example";
const { publicKey, privateKey } = generateKeyPairSync("ed25519");
/** @type {Cluster} */
let cluster;
/** @type {Grapevine} */
let admin;
/** @type {Cluster["nodes"][0]} */
let node;

before(async () => {
  cluster = await Cluster.start(1);
  [node] = cluster.nodes;
  admin = new Grapevine({ nodes: node.url });
  admin.token = (await admin.tokens.createFirst()).token;
  for (const key of ["users/ann/1", "users/bob/1", "teams/team/1"]) await admin.maps.put(key, { text: "x" });
  const keys = join(cluster.directory, "keys.json");
  await writeFile(keys, JSON.stringify({ keys: [{ ...publicKey.export({ format: "jwk" }), kid: "1", alg: "EdDSA" }] }));
  await node.kill();
  await node.start([
    `--jwt-issuer=${ISSUER}`,
    "--jwt-audience=app",
    `--jwt-keys=${keys}`,
    "--jwt-write=users/{sub}/",
    "--jwt-read=teams/{teams}/",
  ]);
});
after(() => cluster.close());

/** @param {string} sub @param {string[]} [teams] */
async function jwt(sub, teams = []) {
  const claims = { iss: ISSUER, aud: "app", sub, teams, jti: uuid(), exp: Math.floor(Date.now() / 1_000) + 600 };
  const text = [{ alg: "EdDSA", kid: "1" }, claims]
    .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
    .join(".");
  return `${text}.${sign(null, Buffer.from(text), privateKey).toString("base64url")}`;
}

/** @param {string} user @param {string[]} [teams] */
async function named(user, teams = [], name = user) {
  const rights = [
    { role: "write", prefix: `users/${user}/` },
    ...teams.map((team) => ({ role: "read", prefix: `teams/${team}/` })),
  ];
  /** @type {{ token: string }} */
  const { token } = await admin.request("POST", "/v1/tokens", { json: { name, rights } });
  return token;
}

/** @type {Record<string, typeof jwt>} */
const KINDS = { jwt, named, namesakes: (user) => named(user, [], "app"), unnamed: (user) => named(user, [], "") };
for (const [kind, tokenOf] of Object.entries(KINDS))
  test(`Bob neither sees nor sends what Ann left, and her next token continues: ${kind}`, async (context) => {
    const [name, ann, bob] = [uuid(), await tokenOf("ann"), await tokenOf("bob")];
    const { copy, client, notes, link, ids, read } = await openDevice(context, node, { name, token: ann });
    const [live, paused] = [notes.query(), notes.query()];
    live.subscribe(() => {});
    link.set("partitioned");
    const draft = await read("users/ann/1");
    await notes.put({ ...draft, text: kind });
    paused.subscribe(() => {})();
    for (const token of [bob, "", ann]) {
      const offline = await openDevice(context, node, { name, token, isOffline: true });
      assert.deepEqual([await offline.ids(), offline.copy.state.waiting], token === ann ? [["users/ann/1"], 1] : [[], 0]);
      offline.copy.close();
    }
    link.set("open");
    client.token = bob;
    await copy.sync();
    assert.deepEqual([await ids(), await copy.edits(), await copy.outcomes()], [["users/bob/1"], [], []]);
    assert.deepEqual([live.getSnapshot().map(({ _id }) => _id), paused.getSnapshot()], [["users/bob/1"], []]);
    await assert.rejects(notes.put({ ...draft, text: "late" }), /another user/);
    client.token = await tokenOf("ann");
    await copy.sync();
    assert.deepEqual([await ids(), await admin.maps.get("users/ann/1")], [["users/ann/1"], { text: kind }]);
  });

for (const tokenOf of [jwt, named])
  test(`wider rights fetch older records, and narrower rights hide them: ${tokenOf.name}`, async (context) => {
    const name = uuid();
    await admin.maps.put("users/ann/deleted", { text: "x" });
    const { copy, client, ids } = await openDevice(context, node, { name, token: await tokenOf("ann") });
    await admin.maps.delete("users/ann/deleted");
    for (const teams of [["team"], [], ["team"], []]) {
      client.token = await tokenOf("ann", teams);
      await copy.sync();
      assert.deepEqual([await ids(), await copy.setAside()], [[...teams.map((team) => `teams/${team}/1`), "users/ann/1"], []]);
    }
    const offline = await openDevice(context, node, { name, token: client.token, isOffline: true });
    assert.deepEqual(await offline.ids(), ["users/ann/1"]);
  });

test("a token function renews a refused token, and changes keep arriving", async (context) => {
  const { client, read } = await openDevice(context, node, { token: () => named("ann") });
  const first = client.token;
  await admin.tokens.revoke((await client.tokens.own()).id);
  await admin.maps.put("users/ann/1", { text: "revoked" });
  await until(() => client.token !== first, "the token is renewed");
  for (const text of ["one", "two"]) {
    await admin.maps.put("users/ann/1", { text });
    await until(async () => (await read("users/ann/1")).text === text, "the change arrives");
  }
});

test("with an unknown token and no network, a used copy refuses edits until a node responds", async (context) => {
  const name = uuid();
  (await openDevice(context, node, { name, token: await named("ann") })).copy.close();
  const { notes, link, ids } = await openDevice(context, node, { name, token: await named("ann"), isOffline: true });
  await assert.rejects(notes.put("users/ann/2", { text: "x" }), /unknown/);
  link.set("open");
  await until(async () => (await ids()).length === 1, "the copy knows its user");
});

test("edits without an owner go to the first user who has their keys", async (context) => {
  const name = uuid();
  const old = await openDevice(context, node, { name, isOffline: true });
  await old.notes.put("users/cy/1", { text: "waits" });
  old.copy.close();
  const offline = await openDevice(context, node, { name, token: await named("cy"), isOffline: true });
  assert.deepEqual(await offline.ids(), ["users/cy/1"]);
  offline.copy.close();
  for (const user of ["bob", "cy"]) (await openDevice(context, node, { name, token: await jwt(user) })).copy.close();
  assert.deepEqual(await admin.maps.get("users/cy/1"), { text: "waits" });
});
