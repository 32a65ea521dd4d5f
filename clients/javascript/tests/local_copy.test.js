// The copy for work without a network. Node has no IndexedDB, so a package stands in for that of the browser.
import "fake-indexeddb/auto";
import assert from "node:assert/strict";
import { after, before, beforeEach, test } from "node:test";
import { Grapevine, LocalCopy } from "../src/client.js";
import { Cluster, Link, later, until } from "./cluster.js";
import { editCurrent, refusals } from "./device.js";

/** @type {Cluster} */
let cluster;
/** @type {Link[]} */
let links;
let number = 0;

before(async () => {
  cluster = await Cluster.start(2);
  links = await Promise.all(cluster.nodes.map((node) => Link.to(node.http)));
});
beforeEach(() => {
  for (const copy of copies.splice(0)) copy.close();
  connect();
});
after(async () => {
  copies.forEach((copy) => copy.close());
  links.forEach((link) => link.close());
  await cluster.close();
});

const client = () => new Grapevine({ nodes: links.map((link) => link.url), rounds: 1 });
/** @type {LocalCopy[]} */
const copies = [];
const open = async (options = {}) => {
  const copy = await LocalCopy.open(client(), { name: `copy-${++number}`, ...options });
  copies.push(copy);
  return copy;
};
const disconnect = () => links.forEach((link) => link.set("partitioned"));
const connect = () => links.forEach((link) => link.set("open"));

test("edits that were made without a network survive a restart, and are merged once", async () => {
  const copy = await open();
  await client().contacts.put("ada", { name: "Ada Byron", phones: [{ id: "home", number: "+44 20 7946 0000" }] });
  await client().counters.increment("visits", 2);
  await until(async () => (await copy.get("counters", "visits"))?.value === 2, "the copy has the data");
  await until(() => copy.get("contacts", "ada"), "the copy has the contact");
  disconnect();
  await until(() => !copy.state.isOnline, "the copy notices that it is alone");
  await editCurrent(copy, {
    collection: "contacts",
    key: "ada",
    op: "patch",
    patch: { title: "Countess", phones: { home: null } },
  });
  await copy.edit({ collection: "contacts", key: "joan", op: "create", contact: { name: "Joan Clarke" } });
  await copy.edit({ collection: "contacts", key: "joan", op: "patch", patch: { groups: { friends: true } } });
  await copy.edit({ collection: "counters", key: "visits", op: "increment", by: 3 });
  await copy.edit({ collection: "kv", key: "draft", op: "put", text: "hello" });
  copy.close();

  const reopened = await open({ name: `copy-${number}` });
  number++;
  const names = (await reopened.list("contacts")).map(({ value }) => [value.name, value.title, value.phones.length]);
  assert.deepEqual(names, [
    ["Ada Byron", "Countess", 0],
    ["Joan Clarke", null, 0],
  ]);
  assert.deepEqual((await reopened.get("contacts", "joan"))?.groups, ["friends"]);
  assert.equal((await reopened.get("counters", "visits"))?.value, 5);
  assert.equal(reopened.state.waiting, 4);

  await cluster.agreed();
  // The first node takes the edits, but its response is lost.
  links[0].set("deaf");
  links[1].set("open");
  await reopened.sync();
  connect();
  await cluster.agreed();
  assert.equal(reopened.state.waiting, 0);
  assert.deepEqual(await reopened.pending(), []);
  const ada = await client().contacts.get("ada");
  assert.deepEqual([ada.title, ada.phones.length, ada.conflicts], ["Countess", 0, 0]);
  assert.deepEqual((await client().contacts.get("joan")).groups, ["friends"]);
  await until(async () => (await client().counters.get("visits")).value === 5, "the nodes cancel the duplicate");
  assert.equal(await (await client().kv.get("draft"))?.text(), "hello");
});

test("an edit that lost against a later one stays as a conflict", async () => {
  const copy = await open();
  await client().contacts.put("grace", { name: "Grace Hopper" });
  await until(() => copy.get("contacts", "grace"), "the copy has the contact");
  disconnect();
  await copy.edit({ collection: "contacts", key: "grace", op: "patch", patch: { title: "Captain", nickname: "Amazing Grace" } });
  await later();
  await new Grapevine({ nodes: cluster.nodes[0].url }).contacts.patch("grace", { title: "Admiral" });
  await cluster.agreed();
  connect();
  await copy.sync();
  await cluster.agreed();
  const { items } = await client().contacts.conflicts("grace");
  assert.deepEqual(
    items.map(({ field, value }) => [field, value]),
    [["title", "Captain"]],
  );
  assert.deepEqual(await copy.pending(), []);
});

test("maps and sets are changed without a network, field by field and member by member", async () => {
  const copy = await open();
  await client().maps.put("profile", { theme: "dark", lang: "en" });
  await client().sets.add("online", "ada", "alan", "grace");
  await until(() => copy.get("maps", "profile"), "the copy has the map");
  await until(async () => (await copy.get("sets", "online"))?.members.length === 3, "the copy has the set");
  disconnect();
  await editCurrent(copy, { collection: "maps", key: "profile", op: "patch", patch: { theme: "light", lang: null } });
  await copy.edit({ collection: "maps", key: "new", op: "patch", patch: { size: { width: 3 } } });
  await copy.edit({ collection: "sets", key: "online", op: "patch", patch: { add: ["joan"] } });
  await copy.edit({ collection: "sets", key: "online", op: "patch", patch: { remove: ["alan"] } });
  await editCurrent(copy, { collection: "sets", key: "online", op: "patch", patch: { remove: ["grace"] } });
  assert.deepEqual((await copy.get("maps", "profile"))?.fields, { theme: "light" });
  assert.deepEqual(await copy.list("sets"), [{ key: "online", value: { key: "online", members: ["ada", "joan"] } }]);

  await later();
  const other = new Grapevine({ nodes: cluster.nodes[0].url });
  await other.maps.patch("profile", { theme: "blue", size: 12 });
  await other.sets.add("online", "hedy");
  await cluster.agreed();
  connect();
  await copy.sync();
  await cluster.agreed();
  assert.deepEqual(await client().maps.get("profile"), { size: 12, theme: "blue" });
  assert.deepEqual(await client().maps.get("new"), { size: { width: 3 } });
  assert.deepEqual((await client().sets.members("online")).items, ["ada", "hedy", "joan"]);
  assert.deepEqual(
    (await client().maps.conflicts("profile")).items.map(({ field, value }) => [field, value]),
    [["theme", "light"]],
  );
  const size = async () => (await copy.get("sets", "online"))?.members.length;
  await until(async () => (await size()) === 3, "the copy has all members");
  // The change that removes a long member does not name it.
  const long = "x".repeat(2_000);
  await other.sets.add("online", long);
  await until(async () => (await size()) === 4, "the copy has the long member");
  await other.sets.remove("online", long);
  await until(async () => (await size()) === 3, "the long member is gone");
});

test("two edits of one field, one after the other, make no conflict", async () => {
  const copy = await open();
  const read = await client().contacts.put("alan", { name: "Alan Turing" });
  for (const title of ["Fellow", "Reader", "Professor"]) {
    await copy.edit({ collection: "contacts", key: "alan", op: "patch", patch: { title } }, read);
    await copy.sync();
  }
  await cluster.agreed();
  const alan = await client().contacts.get("alan");
  assert.deepEqual([alan.title, alan.conflicts], ["Professor", 0]);
});

test("two copies in one browser send an edit once", async () => {
  const [one, other] = [await open({ name: "shared" }), await open({ name: "shared" })];
  for (let count = 0; count < 5; count++) await one.edit({ collection: "counters", key: "shared", op: "increment", by: 1 });
  await Promise.all([one.sync(), other.sync()]);
  await cluster.agreed();
  assert.equal((await client().counters.get("shared")).value, 5);
  await until(async () => (await other.get("counters", "shared"))?.value === 5, "the other copy shows it");
});

test("an edit that no node accepts is reported, and does not hold up the others", async () => {
  const copy = await open();
  disconnect();
  await copy.edit({ collection: "contacts", key: "nobody", op: "patch", patch: { title: "x" } });
  await copy.edit({ collection: "kv", key: "bad", op: "put", content_type: "é", text: "" });
  await copy.edit({ collection: "kv", key: "good", op: "put", text: "good" });
  await assert.rejects(copy.sync());
  connect();
  await copy.sync();
  await cluster.agreed();
  assert.deepEqual(await refusals(copy), ["gone", "rejected"]);
  assert.equal(await (await client().kv.get("good"))?.text(), "good");
});

test("a copy of too large a cluster has only what was given to it", async () => {
  const copy = await open({ maxEntities: 2 });
  await until(() => copy.state.partial.includes("contacts"), "the copy notices the size");
  assert.deepEqual(await copy.list("contacts"), []);
  const ada = await client().contacts.get("ada");
  await copy.keep("contacts", "ada", ada);
  assert.equal((await copy.list("contacts")).length, 1);
});

test("a lost value is a conflict even if the first response was lost", async () => {
  const copy = await open();
  await client().contacts.put("hedy", { name: "Hedy Lamarr" });
  await until(() => copy.get("contacts", "hedy"), "the copy has the contact");
  disconnect();
  await copy.edit({ collection: "contacts", key: "hedy", op: "patch", patch: { title: "Actress" } });
  await later();
  await new Grapevine({ nodes: cluster.nodes[0].url }).contacts.patch("hedy", { title: "Inventor" });
  await cluster.agreed();
  links.forEach((link) => link.set("deaf"));
  await assert.rejects(copy.sync());
  await cluster.agreed();
  assert.equal((await new Grapevine({ nodes: cluster.nodes[0].url }).contacts.get("hedy")).conflicts, 1);
  connect();
  await copy.sync();
  const hedy = await copy.get("contacts", "hedy");
  assert.deepEqual([hedy?.title, hedy?.conflicts], ["Inventor", 1]);
});

test("an edit keeps its time if the request is sent again after a timeout", async () => {
  const other = new Grapevine({ nodes: cluster.nodes[0].url });
  await other.contacts.put("mary", { name: "Mary Jackson" });
  const copy = await LocalCopy.open(new Grapevine({ nodes: links[0].url, timeoutMs: 4_000 }), { name: "retry" });
  copies.push(copy);
  await copy.sync();
  links[0].set("silent");
  await copy.edit({ collection: "contacts", key: "mary", op: "patch", patch: { title: "Teacher" } });
  await later();
  await other.contacts.patch("mary", { title: "Engineer" });
  connect();
  await until(() => copy.state.waiting === 0, "the retry has arrived");
  assert.equal((await other.contacts.get("mary"))?.title, "Engineer");
  assert.equal((await other.contacts.conflicts("mary")).items[0].value, "Teacher");
});

test("a copy has what the access token allows, and tells which edits it does not", async () => {
  const closed = await Cluster.start(1);
  const [{ url }] = closed.nodes;
  const { token } = await new Grapevine({ nodes: url }).tokens.createFirst();
  const admin = new Grapevine({ nodes: url, token });
  await admin.counters.increment("visits");
  const limited = await admin.tokens.create({ role: "read", collection: "counters" });
  const copy = await LocalCopy.open(new Grapevine({ nodes: url, token: limited.token }), { name: "limited" });
  copies.push(copy);
  await until(async () => (await copy.get("counters", "visits"))?.value === 1, "the copy has the counter");
  await copy.edit({ collection: "contacts", key: "ada", op: "create", contact: { name: "Ada" } });
  await until(() => copy.state.refused === 1, "the person is notified");
  assert.deepEqual([copy.state.waiting, ...(await refusals(copy))], [0, "rejected"]);
  copy.close();
  await closed.close();
});

test("counts without a network become one edit, so that the counter takes them all", async () => {
  const copy = await open();
  await copy.sync();
  disconnect();
  await until(() => !copy.state.isOnline, "the copy notices that it is alone");
  for (let count = 0; count < 1_100; count++) await copy.edit({ collection: "counters", key: "guests", op: "increment" });
  connect();
  await until(async () => (await copy.pending()).length === 0, "the edits are sent");
  assert.deepEqual(await copy.pending(), []);
  await cluster.agreed();
  assert.equal((await client().counters.get("guests")).value, 1_100);
});

test("a field of a map can be added and removed again and again", async () => {
  await client().request("PUT", "/v1/maps/undone", { json: { a: 1 } });
  const copy = await open();
  await until(() => copy.get("maps", "undone"), "the copy has the map");
  for (const patch of [{ b: 1 }, { b: null }, { b: 2 }, { b: null, c: 3 }]) {
    await copy.edit({ collection: "maps", key: "undone", op: "patch", patch });
    await copy.sync();
  }
  assert.deepEqual((await copy.get("maps", "undone"))?.fields, { a: 1, c: 3 });
});
