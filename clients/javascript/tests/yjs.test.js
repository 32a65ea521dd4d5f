// A Yjs document in local copies. The checklist's test has the same with an editor in two browsers.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import * as Y from "yjs";
import { uuid } from "../src/client.js";
import { YjsProvider } from "../src/yjs.js";
import { Cluster, until } from "./cluster.js";
import { openDevice, untilSynced } from "./device.js";

/** @type {Cluster} */
let cluster;
before(async () => {
  cluster = await Cluster.start(2);
});
after(() => cluster.close());

/** @param {import("node:test").TestContext} t @param {string} prefix */
async function openText(t, prefix, node = 0, options = {}, sendDelayMs = 50) {
  const device = await openDevice(t, cluster.nodes[node], { prefix, ...options });
  const doc = new Y.Doc();
  const provider = new YjsProvider(device.copy, prefix, doc, { sendDelayMs });
  await provider.whenLoaded;
  const text = doc.getText();
  const type = (/** @type {string} */ keys) => {
    text.insert(text.length, keys);
    return provider.whenStored();
  };
  return { ...device, doc, provider, text, type };
}

test("each key press is on the disk at once, and many share a request", async (t) => {
  const prefix = `${uuid()}/`;
  const ann = await openText(t, prefix, 0, { name: prefix }, 600_000);
  const requests = t.mock.method(globalThis, "fetch");
  const sentence = "The pump leaks. ".repeat(20);
  for (const key of sentence) await ann.type(key);
  assert.equal(ann.provider.state, "waiting");
  ann.copy.close();
  const reloaded = await openText(t, prefix, 0, { name: prefix });
  assert.deepEqual([String(reloaded.text), reloaded.provider.state], [sentence, "saved"]);
  const bodies = requests.mock.calls.flatMap((call) => call.arguments[1]?.body ?? []);
  assert.equal(bodies.length, 1);
  assert(String(bodies).length < 30 * sentence.length);
});

test("devices and tabs compact at once, and lose nothing of each other or of an offline device", async (t) => {
  const prefix = `${uuid()}/`;
  const writers = [
    await openText(t, prefix, 0, { name: prefix }),
    await openText(t, prefix, 0, { name: prefix }),
    await openText(t, prefix, 1),
  ];
  const away = await openText(t, prefix, 1);
  await away.type("before ");
  await away.copy.sync();
  away.link.set("partitioned");
  await away.type("offline ");
  const words = ["before", "offline"];
  const write = async (/** @type {typeof away} */ { type, copy }) => {
    for (let count = 0; count < 40; count++) {
      words.push(`${words.length}`.padEnd(600, "x"));
      await type(`${words.at(-1)} `);
      if (count % 3 === 0) await copy.sync();
    }
  };
  await Promise.all(writers.map(write));
  away.link.set("open");
  await untilSynced(away.copy);
  await until(async () => (await writers[2].ids()).length < 40, "the segments are compacted", 60);
  await until(() => writers.every(({ copy }) => copy.state.waiting === 0), "all is sent", 60);
  await cluster.agreed();
  const { text, notes } = await openText(t, prefix);
  assert.deepEqual(String(text).trim().split(" ").sort(), words.sort());
  for (const other of [...writers, away]) await until(() => String(other.text) === String(text), "the texts agree");
  assert.deepEqual(await notes.conflicts(), []);
});

test("a text is complete although a compacted segment has a gap, and comes first", async (t) => {
  const doc = new Y.Doc();
  /** @type {Uint8Array[]} */
  const updates = [];
  doc.on("update", (update) => updates.push(update));
  for (const [index, writer] of [1, 2, 1, 1].entries()) {
    doc.clientID = writer;
    doc.getText().insert(index, String(index));
  }
  const prefix = `${uuid()}/`;
  const { client, copy, text } = await openText(t, prefix);
  for (const update of [Y.mergeUpdates([updates[1], updates[3]]), updates[0], updates[2]]) {
    await client.maps.put(prefix + uuid(), { 1: Buffer.from(update).toString("base64") });
    await copy.sync();
  }
  await until(() => String(text) === "0123", "the text is complete");
});

test("a refused text stays with its reason, and a record of another kind does no harm", async (t) => {
  t.mock.method(console, "error", () => {});
  const prefix = `${uuid()}/`;
  const { client, provider, type, copy } = await openText(t, prefix);
  await client.maps.put(`${prefix}odd`, { title: "no update!" });
  await client.schemas.put(prefix, { required: ["title"] });
  await type("kept");
  await until(() => provider.state === "refused", "the node refuses it");
  assert.equal(provider.refusal?.reason, "/title is required");
  await client.schemas.put(prefix, {});
  await copy.sync();
  assert.equal(String((await openText(t, prefix)).text), "kept");
});
