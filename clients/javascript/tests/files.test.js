// A local copy attaches files to records, sends them by parts, and caches the files of others.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { after, before, test } from "node:test";
import { attachmentsOf, Grapevine, sqliteStorage, uuid } from "../src/client.js";
import { PART_BYTES, partKey } from "../src/copy/app/files/attachment.js";
import { Sha256 } from "../src/copy/app/files/sha256.js";
import { unsavedWork } from "../src/copy/app/kept_work.js";
import { Cluster, program, until } from "./cluster.js";
import { countReads, openDevice, untilSynced, update } from "./device.js";
import { Database, temporaryPath } from "./sqlite.js";

/** @import { TestContext } from "node:test" */
/** @import { Attachment, Collection } from "../src/client.js" */
/** @typedef {{ status: string, photos?: Record<string, Attachment> }} Order */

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

const photo = (size = 10_000, type = "image/jpeg") => new Blob([randomBytes(size)], { type });

/** @param {Blob | undefined} actual @param {Blob} expected */
async function assertSame(actual, expected) {
  assert.ok(actual && Buffer.from(await actual.arrayBuffer()).equals(Buffer.from(await expected.arrayBuffer())));
}

/** @param {string} prefix */
const newToken = async (prefix, name = uuid()) =>
  (await admin.tokens.create({ name, rights: [{ role: "write", prefix }] })).token;

/** Returns a new team that has the order "1". @param {TestContext} t */
async function newTeam(t) {
  const prefix = `${uuid()}/`;
  const token = await newToken(prefix);
  await admin.maps.put(`${prefix}1`, { status: "open" });
  /** @param {Parameters<typeof openDevice>[2]} [options] */
  const open = (options) => openOrders(t, cluster.nodes[0], prefix, { token, ...options });
  return { prefix, token, open };
}

/** @param {TestContext} t @param {{ http: string }} node @param {string} prefix @param {Parameters<typeof openDevice>[2]} [options] */
async function openOrders(t, node, prefix, options) {
  const { copy, client, link } = await openDevice(t, node, { prefix, collections: ["maps"], ...options });
  /** @type {Collection<Order>} */
  const orders = copy.collection(prefix);
  /** The successful requests for parts, such as "PUT 0". @type {string[]} */
  const moved = [];
  const hooks = { beforePart: async (/** @type {number} */ _index) => {} };
  const request = client.request.bind(client);
  client.request = /** @type {typeof request} */ (
    async (method, path, call) => {
      if (!path.startsWith("/v1/kv/")) return request(method, path, call);
      await hooks.beforePart(Number(path.slice(-6)));
      const response = await request(method, path, call);
      moved.push(`${method} ${Number(path.slice(-6))}`);
      return response;
    }
  );
  /** Holds the request for a part. @param {number} index @returns {Promise<() => void>} */
  const holdAt = (index) =>
    new Promise((onHeld) => {
      hooks.beforePart = async (current) => {
        if (current !== index) return;
        hooks.beforePart = async () => {};
        await new Promise((release) => onHeld(() => release(undefined)));
      };
    });
  /** Returns the first status of a file that was read from the device. @param {Attachment} attachment */
  const status = async (attachment) => {
    const file = orders.file(attachment);
    let calls = 0;
    const unsubscribe = file.subscribe(() => calls++);
    await until(() => calls > 1, "the status is read");
    const snapshot = file.getSnapshot();
    unsubscribe();
    return snapshot;
  };
  const attach = (blob = photo()) => orders.attach("1", "photos", blob);
  const photos = async () => attachmentsOf((await orders.get("1"))?.photos);
  const sent = async () => {
    await untilSynced(copy);
    await until(() => copy.state.waitingFiles + copy.state.failedFiles === 0, "the files are sent", 60);
  };
  return { copy, client, link, orders, moved, hooks, holdAt, status, attach, photos, sent };
}

test("the hash is SHA-256, however the bytes are split", () => {
  for (let size = 0; size < 200; size++) {
    const bytes = randomBytes(size);
    const hash = new Sha256();
    for (const part of [bytes.subarray(0, size % 71), bytes.subarray(size % 71)]) hash.update(part);
    assert.equal(hash.finish(), createHash("sha256").update(bytes).digest("hex"));
  }
});

test("two people who attach offline keep both files, and fetch only that of the other", async (t) => {
  const { open } = await newTeam(t);
  const devices = [await open(), await open()];
  const blobs = [photo(), photo(PART_BYTES, "application/json")];
  const attachments = [];
  for (const [index, { link, attach, orders, copy }] of devices.entries()) {
    link.set("partitioned");
    attachments.push(await attach(blobs[index]));
    await assertSame(await orders.file(attachments[index]).blob(), blobs[index]);
    assert.equal(copy.state.waitingFiles, 1);
  }
  for (const { link, sent } of devices) {
    link.set("open");
    await sent();
  }
  for (const { copy, orders, photos, moved } of devices) {
    await copy.sync();
    assert.deepEqual(new Set(await photos()), new Set(attachments));
    assert.equal((await orders.get("1"))?._conflicts, 0);
    assert.deepEqual(moved, ["PUT 0"]);
    for (const [index, blob] of blobs.entries()) await assertSame(await orders.file(attachments[index]).blob(), blob);
    assert.deepEqual(moved, ["PUT 0", "GET 0"]);
  }
});

test("records pass a file, whose state both devices show", async (t) => {
  const { open } = await newTeam(t);
  const [ann, bob] = [await open(), await open()];
  const blob = photo(PART_BYTES + 1);
  const held = ann.holdAt(1);
  ann.link.set("partitioned");
  const attachment = await ann.attach(blob);
  const [ours, theirs] = [ann, bob].map(({ orders }) => orders.file(attachment));
  for (const file of [ours, theirs]) t.after(file.subscribe(() => {}));
  await until(() => ours.getSnapshot().state === "waiting" && ours.getSnapshot().url, "it waits");
  ann.link.set("open");
  await untilSynced(ann.copy);
  const release = await held;
  await until(() => ours.getSnapshot().state === "uploading", "it is uploading");
  await update(ann.orders, "1", { status: "done" });
  await until(async () => (await bob.orders.get("1"))?.status === "done", "the status arrives");
  await until(() => theirs.getSnapshot().transferredBytes === PART_BYTES, "the first part arrives");
  assert.deepEqual(theirs.getSnapshot(), { state: "on_its_way", transferredBytes: PART_BYTES });
  release();
  await until(() => [ours, theirs].every((file) => file.getSnapshot().state === "here"), "it is here");
  await assertSame(await (await fetch(String(theirs.getSnapshot().url))).blob(), blob);
});

test("an upload and a download continue after a reload, on a link that keeps breaking", async (t) => {
  const { open } = await newTeam(t);
  const blob = photo(3 * PART_BYTES + 5);
  for (const method of ["PUT", "GET"]) {
    const name = uuid();
    const first = await open({ name });
    const held = first.holdAt(2);
    const attachment = method === "PUT" ? await first.attach(blob) : (await first.photos())[0];
    const reading = first.orders.file(attachment).blob();
    await (method === "PUT" && reading);
    await held;
    first.copy.close();
    if (method === "GET") await assert.rejects(reading, /closed/);
    const second = await open({ name, isOffline: true });
    let attempts = 0;
    second.hooks.beforePart = async () => second.link.set(attempts++ % 2 ? "open" : "deaf");
    await assertSame(await second.orders.file(attachment).blob(), blob);
    await until(() => second.moved.length === 2, "the other parts have moved");
    await second.sent();
    assert.deepEqual(second.moved, [`${method} 2`, `${method} 3`]);
  }
});

test("a small file passes a large one, and an empty file has no part", async (t) => {
  const { open } = await newTeam(t);
  const ann = await open();
  const held = ann.holdAt(0);
  await ann.attach(photo(2 * PART_BYTES + 1));
  const release = await held;
  await ann.attach();
  const empty = await ann.attach(new File([], "empty.txt"));
  release();
  await ann.sent();
  assert.deepEqual([ann.moved, empty.name], [["PUT 0", "PUT 0", "PUT 1", "PUT 2"], "empty.txt"]);
  assert.equal((await (await open()).orders.file(empty).blob()).size, 0);
});

test("parts are sent again if their node dies alone with them, during the upload or after it", async (t) => {
  const pair = await Cluster.start(2);
  t.after(() => pair.close());
  const [first, second] = pair.nodes;
  await second.kill();
  const ann = await openOrders(t, first, "orders/");
  await ann.orders.create("1", { status: "open" });
  const blobs = [photo(), photo(PART_BYTES + 1)];
  const attachments = [await ann.attach(blobs[0])];
  await ann.sent();
  const held = ann.holdAt(1);
  attachments.push(await ann.attach(blobs[1]));
  const release = await held;
  await first.kill();
  await second.start();
  ann.client.addNode(second.url);
  release();
  const bob = await openOrders(t, second, "orders/", { isOffline: true });
  bob.link.set("open");
  const signal = AbortSignal.timeout(120_000);
  for (const [index, blob] of blobs.entries()) await assertSame(await bob.orders.file(attachments[index]).blob({ signal }), blob);
});

test("the cache evicts the least recently used file, and never one that waits", async (t) => {
  const { open } = await newTeam(t);
  const ann = await open({ fileCacheBytes: 0 });
  ann.link.set("partitioned");
  const [a, b, c, large] = [await ann.attach(), await ann.attach(), await ann.attach(), await ann.attach(photo(30_000))];
  for (const attachment of [a, b, c, large, a]) assert.ok((await ann.status(attachment)).blob);
  ann.link.set("open");
  await ann.sent();
  const bob = await open({ fileCacheBytes: 25_000 });
  for (const attachment of [a, b, a, c, large]) {
    await bob.orders.file(attachment).blob();
    const now = Date.now();
    await until(() => Date.now() > now, "the next use is later");
  }
  bob.link.set("partitioned");
  const states = [];
  for (const attachment of [a, b, c, large]) states.push((await bob.status(attachment)).state);
  assert.deepEqual(states, ["here", "on_its_way", "here", "on_its_way"]);
});

test("each file costs a few rows, however many wait or are cached", async (t) => {
  const { open } = await newTeam(t);
  const [ann, bob] = [await open(), await open({ fileCacheBytes: 16 * 4_096 })];
  const count = 20;
  /** @param {typeof ann} device @param {() => Promise<unknown>} run */
  const rowsPerFile = async ({ copy }, run) => (await countReads(copy, run, ["files", "uploads"], ["read", "write"])) / count;
  t.after(unsavedWork(ann.copy).subscribe(() => {}));
  /** @type {Attachment[]} */
  const attachments = [];
  const sending = await rowsPerFile(ann, async () => {
    ann.link.set("partitioned");
    while (attachments.length < count) attachments.push(await ann.attach(photo(1)));
    ann.link.set("open");
    await ann.copy.flush();
  });
  const fetching = await rowsPerFile(bob, () => Promise.all(attachments.map((file) => bob.orders.file(file).blob())));
  assert.ok(sending < 60 && fetching < 30, `${sending} and ${fetching} rows`);
  const { database } = await bob.copy.session.ready;
  const cached = await database.read(["files"], ({ files }) => files.count());
  assert.ok(cached >= 15 && cached <= 16, `${cached} files are cached`);
});

test("a full disk evicts the cache for a new file, and otherwise refuses the file with its edit", async (t) => {
  const driver = new Database(temporaryPath());
  const ann = await (await newTeam(t)).open({ storage: sqliteStorage(driver) });
  await ann.attach(photo(PART_BYTES));
  await ann.sent();
  ann.link.set("partitioned");
  const [pages] = Object.values(driver.prepare("PRAGMA page_count").all()[0] ?? {});
  driver.exec(`PRAGMA max_page_count = ${Number(pages) + 10}`);
  const unsent = await ann.attach(photo(PART_BYTES));
  await assert.rejects(ann.attach(photo(PART_BYTES)), { name: "QuotaExceededError" });
  assert.equal((await ann.photos()).length, 2);
  assert.equal((await ann.status(unsent)).blob?.size, PART_BYTES);
});

test("a copy and the command line read each other's files", async (t) => {
  const { prefix, token, open } = await newTeam(t);
  const ann = await open();
  const env = { ...process.env, GRAPEVINE_NODE: admin.nodes[0], GRAPEVINE_TOKEN: token };
  const blob = photo(PART_BYTES + 1);
  const ours = await ann.attach(blob);
  await ann.sent();
  const input = execFileSync(program, ["file", "get", ours.file, "-"], { env });
  execFileSync(program, ["file", "attach", `${prefix}1`, "photos", "-"], { env, input });
  await untilSynced(ann.copy);
  const [theirs] = (await ann.photos()).filter(({ file }) => file !== ours.file);
  await assertSame(await ann.orders.file(theirs).blob(), blob);
});

test("prefetch fetches the files that fit the cache, also later ones", async (t) => {
  const { open } = await newTeam(t);
  const [ann, bob] = [await open(), await open({ fileCacheBytes: 25_000 })];
  t.after(bob.orders.prefetch("photos"));
  await ann.attach(photo(30_000));
  const small = [await ann.attach(), await ann.attach()];
  await until(() => bob.moved.length === 2, "both are fetched");
  bob.link.set("partitioned");
  for (const attachment of small) await bob.orders.file(attachment).blob({ signal: AbortSignal.timeout(30_000) });
});

test("a refused attach stores nothing, and discardFile ends an upload", async (t) => {
  const { open } = await newTeam(t);
  const ann = await open({ maxFileBytes: 10_000 });
  ann.link.set("partitioned");
  await assert.rejects(ann.attach(photo(10_001)), { kind: "too-large" });
  await assert.rejects(ann.orders.attach("2", "photos", photo()), { kind: "not-found" });
  await ann.orders.create("x".repeat(970), { status: "open" });
  await assert.rejects(ann.orders.attach("x".repeat(970), "photos", photo()), /too long/);
  await ann.orders.discard("x".repeat(970));
  assert.deepEqual([await ann.copy.pending(), await ann.copy.unsentFiles()], [[], []]);
  const mistake = await ann.attach();
  await ann.orders.detach("1", "photos", mistake);
  await ann.copy.discardFile(mistake);
  assert.deepEqual(await ann.copy.unsentFiles(), []);
  ann.link.set("open");
  await ann.sent();
  assert.deepEqual(await ann.photos(), []);
});

test("detaching the last file keeps one that somebody else attaches meanwhile", async (t) => {
  const { open } = await newTeam(t);
  const ann = await open();
  const old = await ann.attach();
  await ann.sent();
  const bob = await open();
  ann.link.set("partitioned");
  const added = await ann.attach();
  await bob.orders.detach("1", "photos", old);
  await bob.sent();
  ann.link.set("open");
  await ann.sent();
  assert.deepEqual(await ann.photos(), [added]);
});

test("a file that exceeds the quota waits with its reason, while others pass", async (t) => {
  const { prefix, open } = await newTeam(t);
  const setQuota = (/** @type {number} */ bytes) => admin.request("PUT", "/v1/admin/users/quota", { json: { prefix, bytes } });
  await setQuota(50_000);
  const ann = await open();
  const large = await ann.attach(photo(60_000));
  await until(async () => (await ann.copy.unsentFiles())[0].error, "it has a reason");
  await ann.attach();
  await until(() => ann.copy.state.waitingFiles === 0, "the small one is sent");
  const [{ key, attachment, state, error }] = await ann.copy.unsentFiles();
  assert.deepEqual([key, attachment, state, error?.kind], [`${prefix}1`, large, "failed", "quota-exceeded"]);
  await setQuota(500_000);
  await ann.sent();
});

test("discarding a file that exceeds the quota frees the space of its first parts", async (t) => {
  const { prefix, open } = await newTeam(t);
  await admin.request("PUT", "/v1/admin/users/quota", { json: { prefix, bytes: 1.5 * PART_BYTES } });
  const ann = await open();
  const large = await ann.attach(photo(2 * PART_BYTES));
  await until(async () => (await ann.copy.unsentFiles())[0].error?.kind === "quota-exceeded", "the quota is full");
  await ann.copy.discardFile(large);
  await ann.attach(photo(PART_BYTES));
  await ann.sent();
  assert.deepEqual(ann.moved, ["PUT 0", "DELETE 0", "PUT 0"]);
});

test("a user who leaves a team loses its cached files, and keeps an unsent one as failed", async (t) => {
  const { prefix, open } = await newTeam(t);
  const ann = await open({ token: await newToken(prefix, prefix.slice(0, -1)) });
  const cached = await ann.attach();
  await ann.sent();
  const held = ann.holdAt(0);
  const unsent = await ann.attach();
  await held;
  ann.client.token = await newToken(`${prefix}own/`, prefix.slice(0, -1));
  await until(() => ann.copy.state.failedFiles === 1, "the node refuses it");
  assert.equal((await ann.orders.file(unsent).blob()).size, unsent.size);
  await assert.rejects(ann.orders.file(cached).blob(), { status: 403 });
  await ann.copy.discardFile(unsent);
  assert.deepEqual([ann.copy.state.failedFiles, await ann.copy.unsentFiles()], [0, []]);
});

test("a sign-out deletes the cache, and an unsent file waits for its own user", async (t) => {
  const { prefix, token, open } = await newTeam(t);
  const device = await open();
  const cached = await device.attach();
  await device.sent();
  const held = device.holdAt(0);
  const file = device.orders.file(await device.attach());
  t.after(file.subscribe(() => {}));
  const url = await until(() => file.getSnapshot().url, "it has a URL");
  await held;
  await device.copy.clear();
  device.client.token = await newToken(prefix);
  await device.sent();
  assert.deepEqual([file.getSnapshot().blob, device.moved], [undefined, ["PUT 0"]]);
  await assert.rejects(fetch(String(url)));
  device.client.token = token;
  await device.sent();
  await device.orders.file(cached).blob();
  assert.deepEqual(device.moved, ["PUT 0", "PUT 0", "GET 0"]);
});

test("two tabs send each part once, and both show the file", async (t) => {
  const { open } = await newTeam(t);
  const name = uuid();
  const tabs = [await open({ name }), await open({ name })];
  const attachment = await tabs[0].attach(photo(2 * PART_BYTES + 1));
  for (const { sent, status } of tabs) {
    await sent();
    assert.equal((await status(attachment)).state, "here");
  }
  assert.deepEqual(tabs.flatMap(({ moved }) => moved).sort(), ["PUT 0", "PUT 1", "PUT 2"]);
});

test("a false description fails by itself, and a file cannot run a script", async (t) => {
  const { prefix, open } = await newTeam(t);
  const ann = await open();
  const real = await ann.attach();
  await ann.sent();
  const invalid = [1, "x", [], { file: { toString: 1 } }, { ...real, file: "../tokens" }, { ...real, size: -1 }];
  const untrue = [{ size: 2 ** 50 }, { size: 1 }, { size: 10 ** 7 }, { sha256: "0".repeat(64) }].map((lie) => ({
    ...real,
    ...lie,
  }));
  await admin.maps.put(`${prefix}1`, { photos: { ...[...invalid, ...untrue, real] } });
  const bob = await open();
  t.after(bob.orders.prefetch("photos"));
  assert.equal((await bob.photos()).length, untrue.length + 1);
  for (const value of [null, ...invalid]) await assert.rejects(bob.orders.file(/** @type {never} */ (value)).blob(), TypeError);
  for (const value of untrue) await assert.rejects(bob.orders.file(value).blob(), { kind: /corrupt|too-large/ });
  const urlFor = (/** @type {string} */ type) => bob.orders.file({ ...real, type }).url();
  for (const type of ["text/html", "image/png,text/html", "image/png;,text/html", "image/x+xml", ""])
    assert.match(
      String((await fetch(await urlFor(type))).headers.get("Content-Type")),
      /^(application\/octet-stream|image\/png)$/,
    );
  assert.match(await urlFor("image/SVG+xml"), /^data:/);
  await admin.kv.delete(partKey(real.file, 0));
  await admin.kv.put(partKey(real.file, 0), photo(real.size, "application/json"));
  await assert.rejects((await open()).orders.file(real).blob(), { kind: "corrupt" });
});
