// The client outside a browser: on a server with React, without some web APIs, and in an encrypted file.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import Database from "libsql";
import { createElement } from "react";
import { renderToString } from "react-dom/server";
import { Grapevine, LocalCopy, sqliteStorage } from "../src/client.js";
import { CopyProvider } from "../src/react.js";
import { Cluster, Link } from "./cluster.js";
import { guideBlocks } from "./guide.js";
import { temporaryPath } from "./sqlite.js";

/** @type {Cluster} */
let cluster;
before(async () => {
  cluster = await Cluster.start(1);
});
after(() => cluster.close());

test("a server renders the fallback of the provider, and opens no copy", () => {
  const copy = () => assert.fail("the copy was opened");
  assert.equal(renderToString(createElement(CopyProvider, { copy, fallback: "Loading" }, "Notes")), "Loading");
});

test("the client loads without some web APIs, and a copy names all that it lacks", () => {
  const program = `
    delete globalThis.crypto;
    delete AbortSignal.any;
    const { Grapevine, LocalCopy } = await import("${new URL("../src/client.js", import.meta.url)}");
    await LocalCopy.open(new Grapevine({ nodes: "localhost" })).catch(({ message }) => console.log(message));`;
  const { stdout, stderr } = spawnSync(process.execPath, ["--input-type=module"], { input: program, encoding: "utf8" });
  assert.match(stdout + stderr, /^this JavaScript runtime lacks getRandomValues, AbortSignal.any\. .*setPlatform/);
});

test("the guide to phones quotes its example", () => {
  const read = (/** @type {string} */ path) => readFileSync(new URL(`../../../${path}`, import.meta.url), "utf8");
  const code = read("examples/phone/data.ts") + read("examples/phone/app.tsx").replace(/^ +/gm, "");
  const blocks = guideBlocks("On a phone", "tsx?");
  assert.equal(blocks.length, 3);
  for (const block of blocks) assert(code.includes(block), block);
});

for (const encryptionKey of [undefined, "a long random key"])
  test(`the files of a copy ${encryptionKey ? "with a key show no value, and need that key" : "without a key show its values"}`, async (t) => {
    const directory = temporaryPath();
    mkdirSync(directory);
    const link = await Link.to(cluster.nodes[0].http);
    t.after(() => link.close());
    const client = new Grapevine({ nodes: link.url, rounds: 1 });
    const storageOf = (/** @type {object} */ options) => sqliteStorage(new Database(join(directory, "copy.db"), options));
    const open = (/** @type {object} */ options) => LocalCopy.open(client, { storage: storageOf(options) });
    const files = () => readdirSync(directory).map((name) => ({ name, bytes: readFileSync(join(directory, name)) }));
    const secrets = ["SECRETKEY", "DOWNLOADED", "UNSENT", "PHOTO"];
    await client.maps.put("SECRETKEY", { text: "DOWNLOADED" });
    const storage = storageOf({ encryptionKey });
    const copy = await LocalCopy.open(client, { storage });
    await copy.sync();
    link.set("partitioned");
    await copy.collection("").create("2", { text: "UNSENT" });
    const photo = await copy.collection("").attach("2", "photos", new TextEncoder().encode("PHOTO".repeat(100_000)));
    copy.close();
    // A transaction that had begun still ends. This one waits for it, because they share a connection.
    (await storage.open("last", { version: 1, tables: {} })).close();
    const visible = secrets.filter((secret) => files().some(({ bytes }) => bytes.includes(secret)));
    assert.deepEqual(visible, encryptionKey ? [] : secrets);
    if (!encryptionKey) return;

    // A reader writes to the index in shared memory, which has no data.
    const data = () => files().filter(({ name }) => !name.endsWith("-shm"));
    const before = data();
    for (const options of [{ encryptionKey: "another key" }, {}])
      await assert.rejects(open(options), { kind: "unreadable-copy" });
    assert.deepEqual(data(), before);
    const reopened = await open({ encryptionKey });
    t.after(() => reopened.close());
    assert.equal((await reopened.collection("").get("2"))?.text, "UNSENT");
    assert.equal((await reopened.collection("").file(photo).bytes()).length, 500_000);
  });
