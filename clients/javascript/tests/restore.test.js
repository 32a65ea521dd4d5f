// After a restore from an older backup, a device may have the last copy of a record.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { Grapevine } from "../src/client.js";
import { Cluster, program } from "./cluster.js";
import { editCurrent, openDevice, remove, setAside, untilSynced, update } from "./device.js";

/** Starts a node that can go back to a backup. */
async function startNode(context) {
  const cluster = await Cluster.start(1);
  context.after(() => cluster.close());
  const [node] = cluster.nodes;
  const [backup, data, secret] = ["backup", node.name, "secret"].map((name) => join(cluster.directory, name));
  const other = new Grapevine({ nodes: node.url });
  const backUp = () => execFileSync(program, ["backup", "--node", node.url, "--output", backup], { stdio: "pipe" });
  const restore = async () => {
    await node.kill();
    await rm(data, { recursive: true });
    execFileSync(program, ["restore", backup, "--data", data, "--secret-file", secret], { stdio: "pipe" });
    await node.start(["--token-wait-ms", "50"]);
    other.newSession();
  };
  return { node, other, backUp, restore };
}

test("records and deletions that a restore has lost are set aside, and can be sent again", async (context) => {
  const { node, other, backUp, restore } = await startNode(context);
  for (const key of ["same", "older", "newer", "diverged", "deleted", "again"]) await other.maps.put(key, { text: "backup" });
  await other.contacts.put("ada", { name: "Ada", note: "backup" });
  await other.counters.increment("count", 2);
  await other.contacts.put("deleted-contact", { name: "Bo" });
  for (const key of ["deleted-value", "replaced-value"]) await other.kv.put(key, "backup");
  await other.sets.add("deleted-member", "backup");
  backUp();

  await other.contacts.put("ada", { name: "Ada", phones: [{ number: "+1 555 0100" }], groups: ["crew"] });
  await other.contacts.put("joan", { name: "Joan", phones: [{ number: "+1 555 0101" }] });
  await other.maps.put("edited", { text: "device" });
  await other.kv.put("value", "device");
  await other.sets.add("set", "device");
  const { copy, notes, link, ids } = await openDevice(context, node, { collections: undefined });
  await ids();
  for (const id of ["older", "diverged"]) await update(notes, id, { text: "device", title: null });
  for (const id of ["lost", "unwanted"]) await notes.create(id, { text: "device", title: null });
  await copy.counter("count").increment(3);
  for (const id of ["deleted", "again"]) await remove(notes, id);
  await editCurrent(copy, { collection: "contacts", key: "deleted-contact", op: "delete" });
  for (const key of ["deleted-value", "replaced-value"]) await editCurrent(copy, { collection: "kv", key, op: "delete" });
  await copy.edit({ collection: "sets", key: "deleted-member", op: "patch", patch: { remove: ["backup"] } });
  await copy.sync();
  await notes.create("again", { text: "device", title: null });
  await copy.sync();
  (await openDevice(context, node, { name: "narrow", prefix: "lost" })).copy.close();
  link.set("partitioned");
  await update(notes, "edited", { rank: 1 });

  await restore();
  await other.maps.put("newer", { text: "after" });
  await other.kv.put("replaced-value", "after");
  await other.maps.patch("diverged", { rank: 7 });
  link.set("open");
  await untilSynced(copy, 60);

  const lost = await setAside(copy);
  const keys = lost.map(({ key }) => key).sort();
  const deleted = ["deleted", "deleted-contact", "deleted-member", "deleted-value"];
  assert.deepEqual(keys, ["ada", "again", ...deleted, "diverged", "edited", "joan", "lost", "older", "set", "unwanted", "value"]);
  assert.deepEqual(await ids(), ["again", "deleted", "diverged", "newer", "older", "same"]);
  const wider = await openDevice(context, node, { name: "narrow" });
  assert.equal((await setAside(wider.copy)).length, 1, "a new prefix notices the loss too");

  for (const change of lost) await (change.key === "unwanted" ? copy.discard(change) : copy.retry(change));
  await copy.sync();
  assert.deepEqual([await copy.pending(), copy.state.setAside], [[], 0]);
  const device = { text: "device", title: null };
  const maps = await Promise.all(["older", "lost", "edited", "diverged", "unwanted"].map((key) => other.maps.get(key)));
  assert.deepEqual(maps, [device, device, { text: "device", rank: 1 }, { ...device, rank: 7 }, undefined]);
  assert.deepEqual(await notes.conflicts("older"), []);
  const [ada, joan] = await Promise.all(["ada", "joan"].map((id) => other.contacts.get(id)));
  assert.deepEqual([ada.note, ada.groups, ada.phones.length, joan.phones.length], [null, ["crew"], 1, 1]);
  assert.equal((await other.counters.get("count")).value, 5);
  assert.equal(await (await other.kv.get("value"))?.text(), "device");
  assert.deepEqual((await other.sets.members("set")).items, ["device"]);
  assert.deepEqual([await other.maps.get("deleted"), await other.kv.get("deleted-value")], [undefined, undefined]);
  assert.deepEqual([await other.maps.get("again"), (await other.sets.members("deleted-member")).items], [device, []]);
  await assert.rejects(other.contacts.get("deleted-contact"), { kind: "not-found" });
});

test("a copy near its limit still sets aside what a restore has lost", async (context) => {
  const { node, other, backUp, restore } = await startNode(context);
  backUp();
  const keysOf = (word) => Array.from({ length: 40 }, (_, number) => `${word}${number}`).sort();
  for (const key of keysOf("lost")) await other.maps.put(key, { text: "device" });
  const { copy, link, ids } = await openDevice(context, node, { maxEntities: 40 });
  link.set("partitioned");
  await restore();
  // These need several pages, so the old and the new rows are in the copy together.
  for (const key of keysOf("new")) await other.maps.put(key, { text: "x".repeat(15_000) });
  link.set("open");
  await untilSynced(copy, 60);
  assert.deepEqual(
    (await setAside(copy)).map(({ key }) => key),
    keysOf("lost"),
  );
  assert.deepEqual(await ids(), keysOf("new"));
});
