// Sends the commands of docs/interfaces/redis.md with ioredis.
// The arguments are the URLs of two nodes.
const assert = require("node:assert/strict");
const { readFileSync } = require("node:fs");
const { Redis } = require("ioredis");

async function main(here, there) {
  const [node, other] = [new Redis(here), new Redis(there)];
  assert.equal(await node.ping(), "PONG");
  const start = Date.now();
  assert.equal(await node.set("io", "1", "EX", 100), "OK");
  assert.equal(await node.get("io"), "1");
  const ttl = await node.ttl("io");
  assert.ok(Math.round(100 - (Date.now() - start) / 1000) <= ttl && ttl <= 100, `TTL ${ttl}`);
  assert.equal(await node.append("io", "0"), 2);
  assert.deepEqual(await node.mget("io", "none"), ["10", null]);
  assert.equal(await node.getdel("io"), "10");
  assert.deepEqual(await node.multi().set("io", "2").get("io").exec(), [[null, "OK"], [null, "2"]]);
  await node.del("io:hash", "io:set");
  assert.equal(await node.hset("io:hash", { a: "1", b: "2" }), 2);
  assert.equal(await node.hincrby("io:hash", "a", 2), 3);
  assert.deepEqual(await node.hgetall("io:hash"), { a: "3", b: "2" });
  assert.deepEqual(await node.hmget("io:hash", "b", "none"), ["2", null]);
  assert.equal(await node.hdel("io:hash", "a"), 1);
  assert.deepEqual(await node.hscan("io:hash", 0), ["0", ["b", "2"]]);
  assert.equal(await node.sadd("io:set", "a", "b"), 2);
  assert.deepEqual((await node.smembers("io:set")).sort(), ["a", "b"]);
  assert.equal(await node.srem("io:set", "a"), 1);
  assert.deepEqual(await node.sscan("io:set", 0), ["0", ["b"]]);
  await assert.rejects(node.get("io:set"), /WRONGTYPE/);
  assert.equal(await node.del("io:hash", "io:set"), 2);
  const written = await Promise.all(Array.from({ length: 1000 }, (_, number) => node.set(`io:${number}`, number)));
  assert.ok(written.every((reply) => reply === "OK"));
  const keys = new Set();
  for await (const page of node.scanStream({ match: "io:*", count: 100 })) page.forEach((key) => keys.add(key));
  assert.equal(keys.size, 1000);
  await assert.rejects(node.set("lock", "me", "EX", 10, "NX"), /grapevine lock/);
  await other.subscribe("io-news");
  const heard = new Promise((resolve) => other.on("message", (channel, message) => resolve([channel, message])));
  await node.publish("io-news", "hello");
  assert.deepEqual(await heard, ["io-news", "hello"]);
  assert.equal(await other.psubscribe("io-*"), 2);
  assert.equal(await other.unsubscribe("io-news"), 1);
  await assert.rejects(node.watch("io"), /not supported/);
  const words = (reply) => (typeof reply !== "object" ? [reply] : (reply.flat?.() ?? Object.entries(reply)).flatMap(words));
  for (const line of readFileSync("tests/data/redis/tour.txt", "utf8").trim().split("\n")) {
    const [command, pattern] = line.split(" => ");
    assert.match(words(await node.call(...command.split(" "))).join(" "), new RegExp(`^(${pattern})$`, "s"), line);
  }
  node.disconnect();
  other.disconnect();
}

main(...process.argv.slice(2)).then(
  () => process.exit(0),
  (error) => {
    console.error(error);
    process.exit(1);
  },
);
