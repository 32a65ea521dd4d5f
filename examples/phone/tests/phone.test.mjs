// The example without a phone. Needs `npm ci` here and in clients/javascript, and a built node.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import { Cluster, Link, until } from "../../../clients/javascript/tests/cluster.js";
import { openDevice, untilSynced, update } from "../../../clients/javascript/tests/device.js";
import { startPhone } from "./native.mjs";

/** The first bytes of each file that the compiler of Hermes writes. */
const HERMES_MAGIC = "c61fbc03c103191f";

let cluster;
let link;
before(async () => {
  cluster = await Cluster.start(1);
  link = await Link.to(cluster.nodes[0].http);
});
after(() => {
  link.close();
  return cluster.close();
});

function expo(...args) {
  // Metro keeps its cache in TMPDIR, and that has the address of the node.
  const settings = { EXPO_PUBLIC_NODE: link.url, TMPDIR: cluster.directory, EXPO_OFFLINE: "1" };
  const env = { ...process.env, ...settings };
  return promisify(execFile)("npx", ["expo", ...args], {
    cwd: join(import.meta.dirname, ".."),
    env,
  });
}

test("records, counts and photos cross a cut, with the web APIs of React Native", async (t) => {
  const output = join(cluster.directory, "index.bundle");
  const flags = "--platform android --dev false --minify false".split(" ");
  await expo("export:embed", ...flags, "--entry-file", "tests/entry.ts", "--bundle-output", output);
  const bundle = await readFile(output, "utf8");
  let phone = startPhone(bundle, cluster.directory);
  const { AbortSignal, Blob, crypto } = phone.global;
  const lacking = [crypto, AbortSignal.prototype.throwIfAborted, Blob.prototype.arrayBuffer];
  assert.deepEqual(lacking, [undefined, undefined, undefined], "no API of Node is left");

  const client = new phone.Grapevine({ nodes: link.url });
  await client.kv.put("greeting", "Grüße 🍇");
  assert.equal(await (await client.kv.get("greeting")).text(), "Grüße 🍇");
  await client.kv.put("list", '["ü"]', { type: "application/json" });
  assert.equal((await (await client.kv.get("list")).json())[0], "ü");
  await assert.rejects(client.request("GET", "/v1/maps/none"), { kind: "not-found" });

  let copy = await phone.openCopy();
  t.after(() => copy.close());
  const office = await openDevice(t, cluster.nodes[0], { prefix: "notes/" });
  await copy.collection("notes/").create("1", { text: "Ölwechsel" });
  await until(() => office.notes.get("1"), "the office has the note");
  await update(office.notes, "1", { title: "Van 7" });
  const read = () => copy.collection("notes/").get("1");
  await until(async () => (await read()).title, "a change arrives by itself");

  link.set("partitioned");
  const photo = randomBytes(600_000);
  const field = copy.collection("notes/").field(await read(), "text");
  field.set("Ölwechsel 済");
  await until(() => !field.getSnapshot().isSaving, "the text is stored");
  let resume = phone.pauseTimers();
  await copy.counter("notes/count").increment(2);
  resume();
  const options = { type: "image/jpeg" };
  await copy.collection("notes/").attach("1", "photos", phone.toBytes(photo), options);
  await office.copy.counter("notes/count").increment(3);
  await office.notes.attach("1", "photos", Buffer.from("second"), options);
  await office.copy.flush();
  copy.close();
  assert.deepEqual(phone.errors, []);

  phone = startPhone(bundle, cluster.directory);
  copy = await phone.openCopy();
  assert.equal((await read()).text, "Ölwechsel 済");
  await until(() => !copy.state.isOnline, "the copy is offline");
  link.set("open");
  await untilSynced(copy);
  await copy.flush();
  await office.copy.sync();
  assert.equal((await office.read()).text, "Ölwechsel 済");
  for (const device of [copy, office.copy])
    assert.equal(await device.counter("notes/count").get(), 5);
  const [ours, theirs] = phone.attachmentsOf((await read()).photos);
  assert(photo.equals(await office.notes.file(ours).bytes()));
  const url = await copy.collection("notes/").file(theirs).url();
  assert.equal(url, `data:image/jpeg;base64,${btoa("second")}`);

  // In the background, the stream loses a change without an error. It would time out after 45 s.
  await until(() => phone.requests.some((url) => url.includes("/v1/watch")), "the copy watches");
  phone.setAppState("background");
  // No request may be on its way, because the next one would wait for its timeout.
  resume = phone.pauseTimers();
  await copy.sync();
  link.set("silent");
  await update(office.notes, "1", { title: "Van 8" });
  await office.copy.sync();
  link.set("open");
  const sent = phone.requests.length;
  phone.setAppState("active");
  const isCurrent = async () => (await read()).title === "Van 8";
  await until(isCurrent, "the copy synchronizes in the foreground", 10);
  resume();
  assert(phone.requests.slice(sent).some((url) => url.includes("/v1/watch")));
  assert.deepEqual(phone.errors, []);

  phone.setPlatform({ getRandomValues: undefined });
  await assert.rejects(phone.openCopy(), /lacks getRandomValues\. .* setPlatform/);
});

test("Metro bundles the example for Android and iOS, and Hermes compiles it", async () => {
  const output = join(cluster.directory, "dist");
  await expo("export", "--platform", "android", "--platform", "ios", "--output-dir", output);
  for (const platform of ["android", "ios"]) {
    const folder = join(output, "_expo/static/js", platform);
    const bytecode = await readFile(join(folder, (await readdir(folder))[0]));
    assert.equal(bytecode.subarray(0, 8).toString("hex"), HERMES_MAGIC);
    assert(bytecode.includes("/v1/merge"));
  }
});
