// The kiosk of docs/guides/local-copy.md as real processes. This file has no IndexedDB.
import assert from "node:assert/strict";
import { exec, spawn } from "node:child_process";
import { once } from "node:events";
import { copyFile, mkdir, readFile, symlink } from "node:fs/promises";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { after, before, test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { Grapevine, LocalCopy, sqliteStorage } from "../src/client.js";
import { Cluster, Link, program, until } from "./cluster.js";
import { guideBlocks } from "./guide.js";
import { Database } from "./sqlite.js";

const CLIENT = fileURLToPath(new URL("..", import.meta.url));
const PRICE = 250;

/** @type {Cluster} */
let cluster;
/** @type {Link} */
let link;
/** @type {Grapevine} */
let admin;
let token = "";
let output = "";

const inProject = (/** @type {string} */ name) => join(cluster.directory, name);
const countedSales = async () => Number((await admin.counters.get("kiosks/1/cents")).value) / PRICE;

before(async () => {
  cluster = await Cluster.start(1);
  link = await Link.to(cluster.nodes[0].http);
  admin = new Grapevine({ nodes: cluster.nodes[0].url });
  admin.token = (await admin.tokens.createFirst()).token;
  await mkdir(inProject("node_modules"));
  await symlink(CLIENT, inProject("node_modules/grapevine-client"));
  await copyFile(join(CLIENT, "../../examples/kiosk.mjs"), inProject("kiosk.mjs"));
  const env = { PATH: `${dirname(program)}:${process.env.PATH}`, GRAPEVINE_NODE: link.url, GRAPEVINE_TOKEN: admin.token };
  for (const commands of guideBlocks("A kiosk in Node", "sh"))
    output = (await promisify(exec)(`set -e\n${commands}`, { cwd: cluster.directory, env })).stdout;
  token = (await readFile(inProject("kiosk.token"), "utf8")).trim();
});
after(() => {
  link.close();
  return cluster.close();
});

/** @param {import("node:test").TestContext} context @param {number} count The number of teas to sell. */
function startKiosk(context, count) {
  const env = { GRAPEVINE_NODE: link.url, GRAPEVINE_TOKEN: token };
  const child = spawn(process.execPath, ["kiosk.mjs"], { cwd: cluster.directory, env, stdio: ["pipe", "pipe", "inherit"] });
  context.after(() => child.kill("SIGKILL"));
  child.stdin.write("42\n".repeat(count));
  const exit = once(child, "close");
  const kiosk = {
    sold: 0,
    async kill() {
      child.kill("SIGKILL");
      assert.deepEqual(await exit, [null, "SIGKILL"]);
    },
    async finish() {
      child.stdin.end();
      assert.deepEqual(await exit, [0, null]);
    },
  };
  createInterface({ input: child.stdout }).on("line", (line) => line === "sold: Tea" && kiosk.sold++);
  return kiosk;
}

/** Opens the file of the kiosk without a network. @param {import("node:test").TestContext} context */
async function openOffline(context) {
  const client = new Grapevine({ nodes: "127.0.0.1:1", token, rounds: 1 });
  const storage = sqliteStorage(new Database(inProject("kiosk.db")));
  const copy = await LocalCopy.open(client, { storage, collections: ["maps", "counters"], prefix: ["products/", "kiosks/1/"] });
  context.after(() => copy.close());
  return copy;
}

test("the commands of the guide sell a tea", async () => {
  assert.deepEqual([output, await countedSales()], ["sold: Tea\n", 1]);
});

test("without a storage, a copy in Node says what to pass", async () => {
  await assert.rejects(LocalCopy.open(admin), /sqliteStorage/);
  // @ts-expect-error A driver is no storage.
  await assert.rejects(LocalCopy.open(admin, { storage: new Database(":memory:") }), /sqliteStorage/);
});

test("a kiosk that is killed while it sells loses no sale, and counts none twice", async (context) => {
  const states = /** @type {const} */ (["partitioned", "deaf", "open"]);
  let sold = await countedSales();
  for (const state of states) {
    link.set(state);
    const previous = await countedSales();
    const kiosk = startKiosk(context, 60);
    await until(() => kiosk.sold >= 10, "the kiosk sells", 120);
    if (state === "open") await until(async () => (await countedSales()) > previous, "the kiosk uploads", 120);
    await kiosk.kill();
    sold += kiosk.sold;
  }
  await startKiosk(context, 0).finish();
  const counted = await countedSales();
  // A kill can come between a sale and its line of output.
  assert(counted >= sold && counted <= sold + states.length, `${sold} sold, ${counted} counted`);
  const copy = await openOffline(context);
  assert.deepEqual([(await copy.list("maps", "kiosks/")).length, copy.state.waiting, copy.state.refused], [counted, 0, 0]);
});

test("two kiosks share one file, and a third process sees their sales live", async (context) => {
  const expected = (await countedSales()) + 40;
  const sales = (await openOffline(context)).collection("kiosks/1/sales/").query();
  context.after(sales.subscribe(() => {}));
  await until(() => sales.isLoaded, "the query is loaded");
  await Promise.all([1, 2].map(() => startKiosk(context, 20).finish()));
  assert.equal(await countedSales(), expected);
  await until(() => sales.getSnapshot().length === expected, "the query has all sales");
});
