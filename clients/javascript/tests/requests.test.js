// Requests: other nodes take over, and a write takes effect once.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Grapevine, GrapevineError } from "../src/client.js";
import { Cluster, Link, until } from "./cluster.js";

/** @type {Cluster} */
let cluster;
/** @type {Link[]} */
let links;

before(async () => {
  cluster = await Cluster.start(2);
  links = await Promise.all(cluster.nodes.map((node) => Link.to(node.http)));
});
after(async () => {
  links.forEach((link) => link.close());
  await cluster.close();
});

const client = (options = {}) => new Grapevine({ nodes: links.map((link) => link.url), ...options });

test("a read goes to the next node when one is unreachable, silent or loses its responses", async () => {
  const grapevine = client({ timeoutMs: 300 });
  await client().kv.put("greeting", "hello");
  await cluster.agreed();
  for (const state of /** @type {const} */ (["partitioned", "silent", "deaf"])) {
    for (const link of links) {
      link.set(state);
      assert.equal(await (await grapevine.kv.get("greeting"))?.text(), "hello", state);
      link.set("open");
    }
  }
});

test("a message is posted once though the response was lost", async () => {
  const grapevine = client();
  await grapevine.kv.put("ready", "");
  links[0].set("deaf");
  const message = await grapevine.topics.post("news", { author: "ada", body: "hello" });
  links[0].set("open");
  assert.equal(message.body, "hello");
  await until(async () => {
    const lists = await Promise.all(cluster.nodes.map(({ url }) => new Grapevine({ nodes: url }).topics.messages("news")));
    return lists.every(({ items }) => items.length === 1);
  }, "both nodes list one message");
});

test("a count whose response was lost is repeated on another node, and counts once", async () => {
  const grapevine = client();
  await grapevine.counters.increment("sales");
  links[0].set("deaf");
  assert.ok((await grapevine.counters.increment("sales", 1, { ttl: 900 })).expires_at);
  links[0].set("open");
  await grapevine.request("GET", "/v1/cluster/convergence", { query: { wait: "10s" } });
  assert.equal((await grapevine.counters.get("sales")).value, 2);
});

test("a reset whose response was lost is not repeated, and the error says that it may have happened", async () => {
  const grapevine = client();
  await grapevine.counters.increment("visits");
  links[0].set("deaf");
  const isInDoubt = (/** @type {unknown} */ error) => error instanceof GrapevineError && error.mayHaveHappened;
  await assert.rejects(grapevine.counters.reset("visits"), isInDoubt);
  links[0].set("open");
  await until(async () => (await grapevine.counters.get("visits")).value === 0, "the reset is there");
});

test("a count goes to the next node when one is unreachable", async () => {
  const grapevine = client();
  links[0].set("partitioned");
  assert.equal((await grapevine.counters.increment("calls", 5)).value, 5);
  links[0].set("open");
});

test("a client sees its own write on a node that got it later", async () => {
  const grapevine = client();
  for (let number = 0; number < 20; number++) {
    await grapevine.kv.put("number", String(number));
    links[number % 2].set("partitioned");
    assert.equal(await (await grapevine.kv.get("number"))?.text(), String(number));
    links[number % 2].set("open");
  }
});

test("an error names its kind, its field and its reason", async () => {
  await assert.rejects(client().contacts.create({ name: "" }), (error) => {
    assert(error instanceof GrapevineError);
    assert.deepEqual([error.kind, error.status, error.field], ["invalid-field", 422, "name"]);
    assert.match(error.message, /name/);
    return true;
  });
  assert.equal(await client().kv.get("missing"), undefined);
});

test("counts beyond 2^53 are exact, and a text that looks like one stays a text", async () => {
  const grapevine = client();
  await grapevine.counters.increment("large", 1);
  await grapevine.counters.increment("large", 2n ** 54n, { key: "large" });
  await grapevine.counters.increment("large", 2n ** 54n, { key: "large" });
  await until(async () => (await grapevine.counters.get("large")).value === 18014398509481985n, "the exact count");
  const name = '"value":18014398509481985,';
  assert.equal((await grapevine.contacts.create({ name })).name, name);
});

test("maps and sets are read and changed", async () => {
  const { maps, sets } = client({ nodes: cluster.nodes[0].url });
  assert.equal(await maps.get("ada"), undefined);
  await maps.put("ada", { theme: "dark", visits: 7, draft: "…" });
  assert.deepEqual(await maps.patch("ada", { draft: null }), { theme: "dark", visits: 7 });
  await maps.set("ada", "lang", "vi");
  assert.equal((await maps.add("ada", "visits", 2)).value, 9);
  assert.deepEqual(await maps.get("ada"), { lang: "vi", theme: "dark", visits: 9 });
  await maps.delete("ada");
  assert.deepEqual((await maps.list()).items, []);

  assert.equal((await sets.add("online", "ada", "grace")).changed, 2);
  await sets.remove("online", "ada");
  assert.deepEqual([await sets.has("online", "ada"), await sets.has("online", "grace")], [false, true]);
  assert.deepEqual((await sets.members("online")).items, ["grace"]);
  await sets.delete("online");
  assert.equal((await sets.get("online")).size, 0);
});

test("an import reports every card while it runs", async () => {
  const file = "BEGIN:VCARD\r\nVERSION:3.0\r\nFN:Joan Clarke\r\nEND:VCARD\r\nBEGIN:VCARD\r\nVERSION:3.0\r\nTEL:1\r\n";
  /** @type {string[]} */
  const seen = [];
  const onCard = (/** @type {{ status: string }} */ card) => seen.push(card.status);
  const counts = await client().contacts.import(file, { type: "text/vcard", onCard });
  assert.deepEqual(seen, ["created", "rejected"]);
  assert.deepEqual([counts.created, counts.rejected], [1, 1]);
});

test("a client that was given no node asks the node that served it for the others", async () => {
  const grapevine = client({ nodes: cluster.nodes[0].url });
  await until(async () => (await grapevine.cluster.status()).members.length === 2, "the nodes know each other");
  await grapevine.discover();
  assert.deepEqual(grapevine.nodes.sort(), cluster.nodes.map((node) => node.url).sort());
});

test("a client whose last write is lost writes again only in a new session", async (context) => {
  // A node of another cluster never gets the write.
  const other = await Cluster.start(1);
  context.after(() => other.close());
  const options = { nodes: [links[0].url, other.nodes[0].url], rounds: 1 };
  let losses = 0;
  const strict = client(options);
  const lenient = client({ ...options, onSessionLost: () => losses++ });
  await strict.maps.put("order", { step: 1 });
  await lenient.maps.put("order", { step: 1 });
  links[0].set("partitioned");
  context.after(() => links[0].set("open"));
  await assert.rejects(strict.maps.put("order", { step: 2 }), { kind: "behind" });
  strict.newSession();
  assert.equal(await strict.maps.get("order"), undefined);
  await strict.maps.put("order", { step: 2 });
  await lenient.maps.put("order", { step: 3 });
  assert.equal(losses, 1);
});

test("a large value crosses a slow link both ways, and a link that stops is noticed", async (t) => {
  const link = await Link.to(cluster.nodes[0].http, 16_000);
  t.after(() => link.close());
  const grapevine = new Grapevine({ nodes: link.url, timeoutMs: 1_500, rounds: 1 });
  const value = "x".repeat(48_000);
  await grapevine.kv.put("large", value);
  assert.equal(await (await grapevine.request("GET", "/v1/kv/large")).text(), value);
  const stopped = grapevine.request("GET", "/v1/kv/large");
  setTimeout(() => link.set("silent"), 500);
  await assert.rejects(stopped, /no response in time/);
});

test("convergence names the members that could not be compared", async (t) => {
  const pair = await Cluster.start(2);
  t.after(() => pair.close());
  const { cluster: members } = new Grapevine({ nodes: pair.nodes[0].url });
  assert.deepEqual(await members.converged({ wait: 20 }), { converged: true, disagreeing: [], uncompared: [] });
  await pair.nodes[1].kill();
  await until(async () => (await members.status()).members.some(({ alive }) => !alive), "the node is alone");
  for (const live of [false, true]) {
    const { converged, uncompared } = await members.converged({ live });
    assert.deepEqual([converged, uncompared.map(({ name }) => name)], [live, ["node-2"]]);
  }
});

test("a write that too few replicas confirm is an error, is sent once, and stays", async (t) => {
  const pair = await Cluster.start(1);
  t.after(() => pair.close());
  const hasty = await pair.add("hasty", "--write-concern-timeout-ms", "50");
  const grapevine = new Grapevine({ nodes: hasty.url, writeConcern: "all" });
  await until(async () => (await grapevine.cluster.status()).members.length === 2, "the nodes have met");
  await pair.nodes[0].kill();
  await assert.rejects(grapevine.kv.put("number", "1"), { kind: "unconfirmed", mayHaveHappened: true });
  assert.equal(await (await grapevine.kv.get("number"))?.text(), "1");
  assert.match(await (await fetch(`${hasty.url}/metrics`)).text(), /write_concern_unconfirmed_total 1\n/);
  await assert.rejects(grapevine.withWriteConcern(3).kv.delete("number"), { kind: "too-few-replicas" });
  await grapevine.withWriteConcern(1).kv.delete("number");
});

test("members get a token only while they are known to be current, and never a new token", async (t) => {
  const pair = await Cluster.start(1);
  t.after(() => pair.close());
  const [other, { url }] = [pair.nodes[0].url, await pair.add("home", "--failover-url", "*")];
  const grapevine = new Grapevine({ nodes: url });
  await grapevine.discover();
  grapevine.token = (await grapevine.tokens.createFirst()).token;
  assert.deepEqual(grapevine.nodes, [url]);
  await grapevine.discover();
  const copy = grapevine.withWriteConcern(2);
  assert.deepEqual([copy.nodes, copy.failoverUrls], [[url, other], []]);
  const later = Date.now() + 120_000;
  t.mock.method(Date, "now", () => later);
  assert.deepEqual([grapevine.nodes, copy.nodes], [[url], [url]]);
});
