// A login renews the JWT of a user, as some do each minute.
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { Grapevine, uuid } from "../src/client.js";
import { Cluster, until } from "./cluster.js";
import { openDevice, refusals } from "./device.js";
import { signJwt, trustLogin } from "./login.js";

let cluster;
let admin;
let node;

before(async () => {
  cluster = await Cluster.start(1);
  [node] = cluster.nodes;
  admin = new Grapevine({ nodes: node.url });
  admin.token = (await admin.tokens.createFirst()).token;
  await node.kill();
  await node.start([
    ...(await trustLogin(join(cluster.directory, "keys.json"))),
    "--jwt-write=users/{sub}/",
    "--jwt-write=teams/{writes}/",
    "--jwt-read=teams/{reads}/",
  ]);
});
after(() => cluster.close());

/** Like that of Clerk, it has a claim that is no right, and differs each time. */
const jwt = (user, claims) => signJwt(user, { fva: [Math.random(), -1], ...claims });

/** Holds the requests that match until `release`, as a slow line would. */
function hold(t, matches) {
  const { promise, resolve: release } = Promise.withResolvers();
  const held = [];
  const realFetch = fetch;
  t.mock.method(globalThis, "fetch", async (url, init) => {
    if (matches(`${init.method} ${new URL(url).pathname}`)) {
      held.push(init);
      await promise;
    }
    return realFetch(url, init);
  });
  t.after(release);
  return { held, release, untilHeld: () => until(() => held.length, "the request begins") };
}

async function open(t, claims) {
  const user = uuid();
  const device = await openDevice(t, node, { token: jwt(user, claims) });
  return { ...device, user, key: `users/${user}/1` };
}

test("a renewal lets the upload of an edit end, and a query stays complete", async (t) => {
  const { copy, client, notes, user, key } = await open(t);
  const query = notes.query();
  t.after(query.subscribe(() => {}));
  await until(() => query.isComplete, "the query is complete");
  const states = [];
  t.after(copy.status.subscribe(({ syncedAt }) => states.push(Boolean(syncedAt) && query.isComplete)));
  const { held, release, untilHeld } = hold(t, (request) => request === "POST /v1/merge");
  await notes.create(key, { text: "slow" });
  await untilHeld();
  for (let minute = 0; minute < 3; minute++) {
    client.token = jwt(user);
    await notes.list();
  }
  assert.equal(held[0].signal.aborted, false);
  release();
  await copy.sync();
  assert.deepEqual([await admin.maps.get(key), held.length, [...new Set(states)]], [{ text: "slow" }, 1, [true]]);
});

test("a renewal lets the upload and the download of a file end", async (t) => {
  const { copy, client, notes, user, key } = await open(t);
  const other = await openDevice(t, node, { token: jwt(user) });
  await notes.create(key, { text: "x" });
  const upload = hold(t, (request) => /^PUT .*files/.test(request));
  const attachment = await notes.attach(key, "photos", new Blob(["photo"]));
  await upload.untilHeld();
  client.token = jwt(user);
  await copy.sync();
  assert.equal(upload.held[0].signal.aborted, false);
  upload.release();
  await copy.flush();
  const download = hold(t, (request) => /^GET .*files/.test(request));
  const blob = other.notes.file(attachment).blob();
  await download.untilHeld();
  other.client.token = jwt(user);
  await other.copy.sync();
  assert.equal(download.held[0].signal.aborted, false);
  download.release();
  assert.equal(await (await blob).text(), "photo");
});

test("the JWT of another user ends an upload at once", async (t) => {
  const team = uuid();
  const { copy, client, notes, user } = await open(t, { writes: [team] });
  const { held, release, untilHeld } = hold(t, (request) => request === "POST /v1/merge");
  await notes.create(`teams/${team}/1`, { text: "Ann's" });
  await untilHeld();
  client.token = jwt(user, { writes: [team] });
  client.token = jwt("bob", { writes: [team] });
  assert.equal(held[0].signal.aborted, true);
  release();
  await copy.sync();
  assert.deepEqual([await admin.maps.get(`teams/${team}/1`), held.length], [undefined, 1]);
});

test("narrower rights take effect during a slow upload", async (t) => {
  const team = uuid();
  await admin.maps.put(`teams/${team}/1`, { text: "x" });
  const { client, notes, ids, user, key } = await open(t, { reads: [team] });
  const { untilHeld } = hold(t, (request) => request === "POST /v1/merge");
  await notes.create(key, { text: "slow" });
  await untilHeld();
  assert.deepEqual(await ids(), [`teams/${team}/1`, key]);
  client.token = jwt(user);
  await until(async () => String(await ids()) === key, "the record of the team is gone");
});

test("a new right to write sends the file that was refused", async (t) => {
  const team = uuid();
  const key = `teams/${team}/1`;
  await admin.maps.put(key, { text: "x" });
  const { copy, client, notes, user } = await open(t, { reads: [team] });
  await notes.attach(key, "photos", new Blob(["photo"]));
  await copy.flush();
  assert.deepEqual([await refusals(copy), copy.state.failedFiles], [["rejected"], 1]);
  client.token = jwt(user, { writes: [team] });
  await until(async () => !(await copy.pending()).length && !(await copy.unsentFiles()).length, "both are sent", 8);
});

test("no page is read with a renewed token until a node has named its rights", async (t) => {
  const team = uuid();
  const { copy, client, notes, ids, user, key } = await open(t, { reads: [team] });
  const upload = hold(t, (request) => request === "POST /v1/merge");
  await notes.create(key, { text: "slow" });
  await upload.untilHeld();
  await admin.maps.put(`teams/${team}/1`, { text: "x" });
  const question = hold(t, (request) => request === "GET /v1/tokens/self");
  const narrow = jwt(user);
  client.token = narrow;
  upload.release();
  await question.untilHeld();
  await until(() => copy.state.waiting === 0, "the upload ends");
  await admin.maps.get(key);
  // A page for the narrow token would have moved the position beyond the record of the team.
  client.token = jwt(user, { reads: [team] });
  question.release();
  await copy.sync();
  const paths = fetch.mock.calls
    .filter(({ arguments: [, { headers }] }) => headers.get("Authorization") === `Bearer ${narrow}`)
    .map(({ arguments: [url] }) => new URL(url).pathname);
  assert.deepEqual([paths.includes("/v1/changes"), await ids()], [false, [`teams/${team}/1`, key]]);
});
