// Requests: other nodes take over, and a write takes effect once.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Grapevine, GrapevineError, uuid } from "../src/client.js";
import { Cluster, Link, later, until } from "./cluster.js";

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
  const grapevine = client({ timeoutMs: 1_000 });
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
  await cluster.agreed();
  await until(async () => (await grapevine.counters.get("sales")).value === 2, "the nodes cancel the duplicate");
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
  assert.equal(await maps.put("ada", { theme: "dark", visits: 7, draft: "…" }, { minimal: true }), undefined);
  assert.deepEqual(await maps.patch("ada", { draft: null }), { theme: "dark", visits: 7 });
  assert.equal(await maps.patch("ada", { lang: "vi" }, { minimal: true }), undefined);
  assert.equal((await maps.add("ada", "visits", 2)).value, 9);
  assert.deepEqual(await maps.get("ada"), { lang: "vi", theme: "dark", visits: 9 });
  await maps.delete("ada");
  assert.deepEqual((await maps.list()).items, []);

  assert.equal((await sets.add("online", "ada", "grace")).changed, 2);
  await sets.remove("online", "ada");
  assert.deepEqual([await sets.has("online", "ada"), await sets.has("online", "grace")], [false, true]);
  assert.deepEqual((await sets.members("online")).items, ["grace"]);
  await sets.delete("online");
  assert.equal(await sets.get("online"), undefined);
});

test("counts go down, also under a key with slashes", async () => {
  const { counters, kv } = client();
  assert.deepEqual(await counters.decrement("debt", 3), { key: "debt", value: -3 });
  assert.equal((await counters.increment("debt", -2)).value, -5);
  assert.deepEqual(await kv.add("stock/nails", -4), { key: "stock/nails", value: -4 });
});

test("a set is replaced and patched", async () => {
  const { sets } = client();
  await sets.add("crew", "ada", "grace");
  assert.equal((await sets.put("crew", ["grace", "joan"])).size, 2);
  assert.deepEqual(await sets.patch("crew", { add: ["hedy"], remove: ["grace"] }), { key: "crew", size: 2, changed: 2 });
  assert.deepEqual((await sets.members("crew")).items, ["hedy", "joan"]);
});

test("a topic is deleted with its messages and settings, also twice", async () => {
  const { topics } = client();
  await topics.configure("old", { retain_count: 5, retain_seconds: "1h" });
  await topics.post("old", { author: "ada", body: "hello" });
  assert.deepEqual((await topics.list({ prefix: "old" })).items, [{ key: "old", retain_count: 5, retain_seconds: 3_600 }]);
  await topics.deleteTopic("old");
  await topics.deleteTopic("old");
  assert.deepEqual((await topics.list({ prefix: "old" })).items, []);
  assert.deepEqual((await topics.messages("old")).items, []);
});

test("after a lost response, a write is repeated only if it removes no members or messages", async (t) => {
  t.after(() => links[0].set("open"));
  const afterLoss = async () => {
    const grapevine = client();
    links[0].set("open");
    await grapevine.kv.get("ready");
    links[0].set("deaf");
    return grapevine;
  };
  assert.equal((await (await afterLoss()).sets.add("lossy", "ada")).size, 1);
  await (await afterLoss()).maps.delete("lossy");
  const inDoubt = { mayHaveHappened: true };
  await assert.rejects((await afterLoss()).sets.remove("lossy", "ada"), inDoubt);
  await assert.rejects((await afterLoss()).sets.put("lossy", ["joan"]), inDoubt);
  await assert.rejects((await afterLoss()).topics.deleteTopic("lossy"), inDoubt);
});

for (const collection of /** @type {const} */ (["kv", "counters", "maps", "sets"]))
  test(`in ${collection}, only the first write sets an initial lifetime, and expire changes it`, async () => {
    const grapevine = client();
    const key = "limited";
    const write = (/** @type {import("../src/client.js").Lifetime} */ lifetime) =>
      ({
        kv: () => grapevine.kv.add(key, 1, lifetime),
        counters: () => grapevine.counters.increment(key, 1, lifetime),
        maps: () => grapevine.maps.add(key, "calls", 1, lifetime),
        sets: () => grapevine.sets.patch(key, { add: ["ada"] }, lifetime),
      })[collection]();
    const hoursLeft = async () => {
      const response = await grapevine.open("GET", `/v1/${collection}/${key}`);
      await response.text();
      const expires = response.headers.get("Grapevine-Expires");
      return expires && Math.round((Date.parse(expires) - Date.now()) / 3_600_000);
    };
    await assert.rejects(grapevine[collection].expire(key, 60), { kind: "not-found" });
    await write({ initialTtl: "1h" });
    await write({ initialTtl: "5h" });
    assert.equal(await hoursLeft(), 1);
    await grapevine[collection].expire(key, 7_200);
    assert.equal(await hoursLeft(), 2);
    await grapevine[collection].expire(key, "none");
    assert.equal(await hoursLeft(), null);
  });

test("the conflicts of maps are listed apart from those of contacts, and are settled", async () => {
  const grapevine = client();
  const { maps, contacts } = grapevine;
  const key = "ship";
  await maps.put(key, { name: "first", port: "first" });
  const [{ version }] = (await maps.list({ prefix: key })).items;
  await later();
  const patch = { name: "offline", port: "offline" };
  const edits = [{ id: uuid(), at: new Date().toISOString(), collection: "maps", key, op: "patch", patch, version }];
  await later();
  await maps.patch(key, { name: "online", port: "online" });
  await grapevine.request("POST", "/v1/merge", { json: { now: new Date().toISOString(), edits } });
  const { items } = await maps.conflicts();
  const { name, port } = Object.fromEntries(items.map((conflict) => [conflict.field, conflict]));
  assert.deepEqual([name.collection, name.key], ["maps", key]);
  assert.deepEqual([name.value, name.shown.value].sort(), ["offline", "online"]);
  assert.deepEqual((await contacts.conflicts()).items, []);
  await maps.choose(key, name.id);
  assert.deepEqual(await maps.dismiss(key, port.id), { name: name.value, port: port.shown.value });
  assert.deepEqual((await maps.conflicts(key)).items, []);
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
  assert.equal(await /** @type {Response} */ (await grapevine.request("GET", "/v1/kv/large")).text(), value);
  const stopped = grapevine.request("GET", "/v1/kv/large");
  setTimeout(() => link.set("silent"), 500);
  await assert.rejects(stopped, /no response in time/);
});

test("convergence names the members that could not be compared", async (t) => {
  const pair = await Cluster.start(2);
  t.after(() => pair.close());
  const { cluster: members } = new Grapevine({ nodes: pair.nodes[0].url });
  assert.deepEqual(await members.converged({ wait: 20 }), { converged: true, disagreeing: [], uncompared: [], absent: [] });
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
  const withoutTls = { failover_urls: ["*"], members: [{ http: "192.0.2.1:7801", alive: true }] };
  t.mock.method(grapevine, "request", async () => withoutTls);
  await grapevine.discover();
  assert.deepEqual(grapevine.nodes, [url]);
});

test("a tag that a proxy has weakened is still a condition, and no response may be cached", async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.close());
  const client = new Grapevine({ nodes: cluster.nodes[0].url });
  await client.kv.put("tagged", "old");
  const { headers } = await client.kv.get("tagged");
  assert.equal(headers.get("Cache-Control"), "no-store");
  const put = () => client.request("PUT", "/v1/kv/tagged", { body: "new", headers: { "If-Match": `W/${headers.get("ETag")}` } });
  await put();
  await assert.rejects(put(), { status: 412 });
});
