// Runs the examples of forms and files in docs/guides/local-copy.md.
import assert from "node:assert/strict";
import { exec } from "node:child_process";
import { readFile, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import { Grapevine } from "../src/client.js";
import { Cluster, program } from "./cluster.js";
import { openDevice } from "./device.js";
import { guideBlocks } from "./guide.js";

const AsyncFunction = (async () => {}).constructor;

let cluster;
before(async () => {
  cluster = await Cluster.start(1);
});
after(() => cluster.close());

test("the dialog of the guide keeps Bob's text", async (t) => {
  const { maps } = new Grapevine({ nodes: cluster.nodes[0].url });
  await maps.put("notes/1", { title: "Van", text: "" });
  const { copy, notes } = await openDevice(t, cluster.nodes[0], { prefix: "notes/" });
  const bobSaves = () => maps.patch("notes/1", { text: "Check the oil" }).then(() => copy.sync());
  const [dialog] = guideBlocks("Forms", "js");
  await AsyncFunction("notes", "bobSaves", dialog.replace(/\/\/ Meanwhile.*/, "await bobSaves();"))(notes, bobSaves);
  await copy.sync();
  assert.deepEqual(await maps.get("notes/1"), { title: "Bus", text: "Check the oil" });
  assert.deepEqual(await notes.conflicts("1"), []);
});

test("the commands of the guide attach a photo, and download it", async () => {
  await writeFile(join(cluster.directory, "front.jpg"), "a photo");
  const env = { PATH: `${dirname(program)}:${process.env.PATH}`, GRAPEVINE_NODE: cluster.nodes[0].url };
  const [commands] = guideBlocks("Attach files to records", "sh");
  await promisify(exec)(`set -e\n${commands}`, { cwd: cluster.directory, env });
  assert.equal(await readFile(join(cluster.directory, "copy.jpg"), "utf8"), "a photo");
});
