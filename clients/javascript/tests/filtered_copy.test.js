// A local copy has the records that match its filter, and loses no edit of the others.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { attachmentsOf, Grapevine, uuid } from "../src/client.js";
import { Cluster, Playground, program, until } from "./cluster.js";
import { openDevice, setAside, untilSynced, update } from "./device.js";

/** @import { TestContext } from "node:test" */
/** @import { Attachment, Collection, CopyOptions } from "../src/client.js" */
/** @typedef {{ team: string, note?: number, photos?: Record<string, Attachment> }} Order */

/** @type {Playground} */
let cluster;
/** @type {Grapevine} */
let office;
before(async () => {
  cluster = await Playground.start("--token-wait-ms", "50");
  office = new Grapevine({ nodes: cluster.urls[0] });
});
after(() => cluster.close());

/**
 * @param {TestContext} t
 * @param {string} prefix
 * @param {string | { ne: string }} team
 * @param {CopyOptions & { url?: string, isOffline?: boolean }} [options]
 */
async function openTeam(t, prefix, team, { url = cluster.urls[0], ...options } = {}) {
  const node = { http: new URL(url).host };
  const device = await openDevice(t, node, { collections: ["maps"], prefix, where: { [prefix]: { team } }, ...options });
  /** @type {Collection<Order>} */
  const orders = device.copy.collection(prefix);
  return { ...device, orders };
}

test("a reassigned order moves by itself, and an offline edit and a photo still reach it", async (t) => {
  await office.maps.put("a/orders/1", { team: "red" });
  await office.maps.put("a/site", { name: "Dock" });
  const [red, away, blue] = await Promise.all(
    ["red", "red", "blue"].map((team) => openTeam(t, "a/orders/", team, { prefix: "a/" })),
  );
  assert.deepEqual([await red.ids(), await blue.ids()], [["orders/1", "site"], ["site"]]);
  away.link.set("partitioned");
  await update(away.orders, "1", { note: 1 });
  await away.orders.attach("1", "photos", new Blob(["photo"]));
  for (const team of ["green", "blue"]) await office.maps.patch("a/orders/1", { team });
  await until(async () => (await red.ids()).length === 1 && blue.orders.get("1"), "the order moves");

  away.link.set("open");
  await untilSynced(away.copy);
  await blue.copy.sync();
  const order = await blue.orders.get("1");
  assert.equal(order?.note, 1);
  assert.equal(await (await blue.orders.file(attachmentsOf(order?.photos)[0]).blob()).text(), "photo");
  assert.deepEqual([await away.ids(), await setAside(away.copy)], [["site"], []]);
});

test("edits of an order that has left are delivered, and show no part of it", async (t) => {
  const key = "b/1";
  await office.maps.put(key, { team: "red", site: { floor: 1 } });
  const { copy, orders, link, ids } = await openTeam(t, "b/", { ne: "blue" });
  const [record, entry] = [await orders.get("1"), await copy.get("maps", key)];
  await office.maps.patch(key, { team: "blue" });
  await copy.sync();
  link.set("partitioned");
  await orders.form(record ?? assert.fail()).save({ note: 1 });
  await copy.edit({ collection: "maps", key, op: "patch", patch: { hours: 2 } }, entry);
  await copy.edit({ collection: "maps", key, op: "patch", patch: { site: { room: 3 } } });
  assert.deepEqual(await ids(), []);
  link.set("open");
  await untilSynced(copy);
  assert.deepEqual(await office.maps.get(key), { team: "blue", note: 1, hours: 2, site: { floor: 1, room: 3 } });
  assert.deepEqual([await ids(), await setAside(copy)], [[], []]);
});

test("a node that is behind takes no order away, and leaves no wrong one", async (t) => {
  const behind = new Grapevine({ nodes: cluster.urls[1] });
  for (const [id, team] of Object.entries({ arrived: "blue", left: "red", unseen: "red", late: "red" }))
    await office.maps.put(`c/${id}`, { team });
  await cluster.heal();
  await cluster.cut("node-1");
  await office.maps.patch("c/unseen", { team: "blue" });
  const { copy, client, link, ids } = await openTeam(t, "c/", "red");
  await office.maps.patch("c/arrived", { team: "red" });
  await office.maps.patch("c/left", { team: "blue" });
  await copy.sync();
  for (const id of ["arrived", "left"]) await behind.maps.patch(`c/${id}`, { note: 1 });
  await behind.maps.patch("c/late", { team: "blue" });
  client.addNode(cluster.urls[1]);
  link.set("partitioned");
  await untilSynced(copy, 60);
  assert(copy.state.isBehind);
  // Neither the device nor this node knows that "unseen" has moved.
  assert.deepEqual(
    (await ids()).filter((id) => id !== "unseen"),
    ["arrived", "late"],
  );
  await cluster.heal();
  await until(async () => (await untilSynced(copy)) && !copy.state.isBehind, "the node has caught up");
  assert.deepEqual([await ids(), await setAside(copy)], [["arrived"], []]);
});

test("a restore sets aside the orders that it has lost, but not those that have left", async (t) => {
  const single = await Cluster.start(1);
  t.after(() => single.close());
  const [node] = single.nodes;
  const [backup, data, secret] = ["backup", node.name, "secret"].map((name) => join(single.directory, name));
  const { maps } = new Grapevine({ nodes: node.url });
  await maps.put("left", { team: "red" });
  await maps.put("older", { team: "blue" });
  execFileSync(program, ["backup", "--node", node.url, "--output", backup], { stdio: "pipe" });
  for (const key of ["older", "lost"]) await maps.put(key, { team: "red" });
  const { copy, link, ids } = await openTeam(t, "", "red", { url: node.url });
  link.set("partitioned");
  await node.kill();
  await rm(data, { recursive: true });
  execFileSync(program, ["restore", backup, "--data", data, "--secret-file", secret], { stdio: "pipe" });
  await node.start(["--token-wait-ms", "50"]);
  await new Grapevine({ nodes: node.url }).maps.patch("left", { team: "blue" });
  link.set("open");
  await untilSynced(copy, 60);
  assert.deepEqual([await ids(), (await setAside(copy)).map(({ key }) => key).sort()], [[], ["lost", "older"]]);
});

test("the rows of an old filter do not count, and are deleted after 30 days", async (t) => {
  for (const team of ["red", "blue"]) await office.maps.put(`d/${team}`, { team });
  const name = uuid();
  const idsOf = async (/** @type {string} */ team, isOffline = false) => {
    const { copy, ids } = await openTeam(t, "d/", team, { name, maxEntities: 1, isOffline });
    return ids().finally(() => copy.close());
  };
  assert.deepEqual([await idsOf("red"), await idsOf("blue"), await idsOf("red", true)], [["red"], ["blue"], ["red"]]);
  const { now } = Date;
  t.mock.method(Date, "now", () => now() + 31 * 86_400_000);
  assert.deepEqual([await idsOf("blue"), await idsOf("red", true), await idsOf("red")], [["blue"], [], ["red"]]);
});

test("a late page of one tab brings back no order that has left the other", async (t) => {
  const name = uuid();
  const red = await openTeam(t, "e/", "red", { name });
  const slow = await openTeam(t, "e/", { ne: "blue" }, { name });
  const request = slow.client.request.bind(slow.client);
  let wasOvertaken = false;
  t.mock.method(slow.client, "request", async (/** @type {Parameters<typeof request>} */ ...args) => {
    const page = /** @type {{ items?: unknown[] }} */ (await request(...args));
    if (!page.items?.length) return page;
    slow.link.set("partitioned");
    await office.maps.patch("e/1", { team: "blue" });
    await red.copy.sync();
    wasOvertaken = true;
    return page;
  });
  await office.maps.put("e/1", { team: "red" });
  await until(() => wasOvertaken, "the page arrives");
  await assert.rejects(slow.copy.sync());
  assert.deepEqual(await red.ids(), []);
});

for (const seed of (process.env.SEEDS ?? "1").split(",").map(Number))
  test(`two tabs that change their filters agree with a dictionary, seed ${seed}`, async (t) => {
    let state = seed;
    /** @type {<T>(choices: T[]) => T} */
    const pick = (choices) => {
      state = (state * 48_271) % 2_147_483_647;
      return choices[state % choices.length];
    };
    const teams = ["red", "blue", "green"];
    const prefix = `${uuid()}/`;
    /** @type {Record<string, Order>} */
    const model = {};
    const openTab = async () => {
      const team = pick(teams);
      const isNegated = pick([false, true]);
      const tab = await openTeam(t, prefix, isNegated ? { ne: team } : team, { name: prefix });
      return { ...tab, matches: (/** @type {Order} */ order) => (order.team === team) !== isNegated };
    };
    const tabs = [await openTab(), await openTab()];
    for (let step = 0; step < 120; step++) {
      const id = pick(["1", "2", "3", "4"]);
      const index = pick([0, 1]);
      const { copy, link, orders, matches } = tabs[index];
      const patch = pick([{ team: pick(teams) }, { note: step }]);
      const action = pick(["write", "write", "write", "delete", "cut", "cut", "reopen", "edit", "edit"]);
      if (action === "write") {
        model[id] = Object.assign({ team: "red" }, model[id], patch);
        await office.maps.put(prefix + id, model[id]);
      } else if (action === "delete" && model[id]) {
        delete model[id];
        await office.maps.delete(prefix + id);
      } else if (action === "cut") link.set("partitioned");
      else if (action === "reopen") {
        copy.close();
        tabs[index] = await openTab();
      } else if (action === "edit") {
        link.set("open");
        await untilSynced(copy);
        const records = (await copy.list("maps")).map(({ key, value }) => [key.slice(prefix.length), value.fields]);
        assert.deepEqual(
          records,
          Object.entries(model).filter(([, order]) => matches(order)),
          `step ${step}`,
        );
        const record = await orders.get(id);
        if (!record) continue;
        await orders.form(record).save(patch);
        Object.assign(model[id], patch);
        assert.equal(Boolean(await orders.get(id)), matches(model[id]), `step ${step}`);
        await untilSynced(copy);
      }
    }
    assert.deepEqual(await setAside(tabs[0].copy), []);
  });
