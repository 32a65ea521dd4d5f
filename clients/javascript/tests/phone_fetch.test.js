// The client with a `fetch` that has the faults of Expo's native code.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { after, afterEach, before, test } from "node:test";
import { Grapevine, setPlatform, uuid } from "../src/client.js";
import { Cluster, until } from "./cluster.js";
import { openDevice } from "./device.js";

const LIMIT = { timeout: 30_000 };
let cluster;
let direct;
before(async () => {
  cluster = await Cluster.start(1);
  direct = newClient();
});
afterEach(() => setPlatform({ fetch: undefined }));
after(() => cluster.close());

const newClient = (options) => new Grapevine({ nodes: cluster.nodes[0].url, ...options });

/** On iOS, a line that breaks before the first read gives a body that never ends, and ignores an abort. */
function neverEnding(response) {
  response.body.cancel().catch(() => {});
  return new Response(new ReadableStream(), response);
}

/** On iOS, `fetch` can miss the state that it waits for. */
const neverBeginning = () => new Promise(() => {});

/** On Android, such a body ends without an error. */
async function cut(response) {
  const bytes = await response.bytes();
  return new Response(bytes.subarray(0, bytes.length >> 1), response);
}

/** A proxy may send a body in chunks, without its length. */
async function cutWithoutLength(response) {
  const short = await cut(response);
  short.headers.delete("Content-Length");
  return short;
}

/** Applies `fault` to the next `count` responses whose URL has `part`. */
function breakNext(part, fault, count = 1) {
  const faults = { left: count };
  setPlatform({
    async fetch(url, init) {
      const response = await fetch(url, init);
      if (!url.includes(part) || faults.left === 0) return response;
      faults.left--;
      return fault(response);
    },
  });
  return faults;
}

for (const fault of [neverEnding, neverBeginning, cut, cutWithoutLength]) {
  const options = fault.name.startsWith("never") ? { timeoutMs: 1_000 } : {};

  test(`a record is read again after a response that is ${fault.name}`, LIMIT, async () => {
    await direct.maps.put("record", { text: "whole" });
    const expected = await direct.maps.get("record");
    const faults = breakNext("/v1/maps/record", fault);
    assert.deepEqual(await newClient(options).maps.get("record"), expected);
    assert.equal(faults.left, 0);
  });

  test(`a problem that is ${fault.name} is not taken for the page of a firewall`, LIMIT, async () => {
    breakNext("/v1/maps/none", fault);
    const read = newClient({ ...options, rounds: 1 }).request("GET", "/v1/maps/none");
    await assert.rejects(read, { kind: "unreachable", proxyStatus: 0 });
  });

  if (fault === cutWithoutLength) continue;

  test(`a value is read again after a response that is ${fault.name}`, LIMIT, async () => {
    await direct.kv.put("value", "12345678");
    const faults = breakNext("/v1/kv/value", fault);
    assert.equal(await (await newClient(options).kv.get("value")).text(), "12345678");
    assert.equal(faults.left, 0);
  });
}

test("a ping that never ends does not stop a write", LIMIT, async () => {
  const faults = breakNext("/ping", neverEnding);
  await direct.counters.increment("reset", 3);
  assert.equal((await newClient({ timeoutMs: 1_000 }).counters.reset("reset")).value, 0);
  assert.equal(faults.left, 0);
});

test("an abort ends a read that never ends", LIMIT, async () => {
  const controller = new AbortController();
  const reason = new Error("enough");
  breakNext("/v1/maps", (response) => {
    setImmediate(() => controller.abort(reason));
    return neverEnding(response);
  });
  const read = newClient({ timeoutMs: 600_000 }).request("GET", "/v1/maps", { signal: controller.signal });
  await assert.rejects(read, reason);
});

test("a stream that never ends does not delay the next subscription", LIMIT, async (t) => {
  const client = newClient();
  const faults = breakNext("/v1/watch", neverEnding);
  const first = client.watch({ prefix: "first" }, () => {});
  await until(() => faults.left === 0, "the stream is open");
  first.close();
  const keys = [];
  const second = client.watch({ prefix: "second" }, ({ key }) => keys.push(key));
  t.after(() => second.close());
  await until(() => direct.maps.put("second", { id: uuid() }).then(() => keys.length), "a change arrives", 20);
  assert.equal(keys[0], "second");
});

test("an import whose report is cut says that it has stopped", LIMIT, async () => {
  const card = "BEGIN:VCARD\r\nVERSION:4.0\r\nFN:Ada Reyes\r\nEND:VCARD\r\n";
  breakNext("/v1/contacts/import", cut);
  await assert.rejects(direct.contacts.import(card, { type: "text/vcard" }), { kind: "unreachable", mayHaveHappened: true });
});

for (const fault of [cut, cutWithoutLength])
  test(`a photo that is ${fault.name} is fetched again`, LIMIT, async (t) => {
    const prefix = `${uuid()}/`;
    const photo = randomBytes(10_000);
    const office = await openDevice(t, cluster.nodes[0], { prefix });
    await office.notes.create("1", { text: "" });
    const attachment = await office.notes.attach("1", "photos", photo, { type: "image/jpeg" });
    await office.copy.flush();
    const phone = await openDevice(t, cluster.nodes[0], { prefix });
    const faults = breakNext("%2F000000", fault, 2);
    assert.deepEqual(Buffer.from(await phone.notes.file(attachment).bytes()), photo);
    assert.equal(faults.left, 0);
  });

test("a short photo without Content-Length is corrupt if the node has no more of it", LIMIT, async (t) => {
  const prefix = `${uuid()}/`;
  const office = await openDevice(t, cluster.nodes[0], { prefix });
  await office.notes.create("1", { text: "" });
  const attachment = await office.notes.attach("1", "photos", randomBytes(10_000), { type: "image/jpeg" });
  await office.copy.flush();
  const withoutLength = (response) => {
    const whole = new Response(response.body, response);
    whole.headers.delete("Content-Length");
    return whole;
  };
  breakNext("%2F000000", withoutLength, Infinity);
  await assert.rejects(office.notes.file({ ...attachment, size: 20_000 }).bytes(), { kind: "corrupt" });
});

test("an empty value is not a missing one", async () => {
  await direct.kv.put("empty", "");
  assert.equal(await (await direct.kv.get("empty")).text(), "");
});

/** Returns the headers with which the client reads a value. */
async function headersOfRead(client) {
  let sent;
  setPlatform({
    fetch(url, init) {
      sent = new Headers(init.headers);
      return fetch(url, init);
    },
  });
  await client.kv.get("value");
  return sent;
}

test("a request forbids the HTTP cache of a phone to store its response", async () => {
  assert.equal((await headersOfRead(newClient())).get("Cache-Control"), "no-store");
});

test("a page sends no Cache-Control, which CORS would refuse", async (t) => {
  globalThis.origin = "https://app.example";
  t.after(() => delete globalThis.origin);
  assert.equal((await headersOfRead(newClient())).get("Cache-Control"), null);
});

test("a value is asked for without compression, which would hide its length", async () => {
  assert.equal((await headersOfRead(newClient())).get("Accept-Encoding"), "identity");
});

test("a compressed body may be shorter than its Content-Length", async () => {
  await direct.kv.put("value", "tiny");
  // A page of another origin cannot see Content-Encoding.
  for (const [type, encoding] of [
    ["basic", { "Content-Encoding": "gzip" }],
    ["cors", {}],
  ]) {
    const headers = { "Grapevine-Api": "1", "Content-Length": "24", ...encoding };
    const respond = () =>
      Object.defineProperties(new Response("tiny", { headers }), { type: { value: type }, clone: { value: respond } });
    breakNext("/v1/kv/value", respond);
    assert.equal(await (await newClient({ rounds: 1 }).kv.get("value")).text(), "tiny");
  }
});
