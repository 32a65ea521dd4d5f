// Drives one browser. Reads a job of __main__.py, and prints the milliseconds of each row as JSON.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createReadStream } from "node:fs";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { chromium } from "playwright-core";

const { url, adapter, records, edited, ...job } = await json(process.stdin);
const scripts = (adapter ? ["pouchdb", "pouchdb.find", "pouchdb.indexeddb"] : []).map(
  (name) => `/node_modules/pouchdb/dist/${name}.min.js`,
);
const server = createServer((request, response) => {
  const isScript = ["/page.js", ...scripts].includes(request.url);
  response.setHeader("Content-Type", `text/${isScript ? "javascript" : "html"}; charset=utf-8`);
  if (isScript) createReadStream(import.meta.dirname + request.url).pipe(response);
  else response.end(scripts.map((path) => `<script src="${path}"></script>`).join(""));
});
await once(server.listen(0, "127.0.0.1"), "listening");

// Without a profile, Chromium would keep IndexedDB in memory.
const context = await chromium.launchPersistentContext(job.profile, {
  executablePath: job.chromium,
  args: ["--disable-gpu"],
});
const page = await context.newPage();
const times = {};

async function load() {
  await page.goto(`http://127.0.0.1:${server.address().port}/`);
  await page.evaluate(
    async ([url, adapter]) => {
      const { grapevine, pouchdb } = await import("/page.js");
      globalThis.store = await (adapter ? pouchdb(url, adapter) : grapevine(url));
    },
    [url, adapter],
  );
}

/** Runs operations of page.js. The last result stays in the page, so its transfer is not timed. */
function run(operations, argument) {
  return page.evaluate(
    async ([operations, argument]) => {
      for (const name of operations) globalThis.result = await store[name](argument);
    },
    [operations, argument],
  );
}

async function measure(row, work) {
  const start = performance.now();
  await work();
  times[row] = performance.now() - start;
}

/** Compares the last result with the records that match `filter`. */
async function check(filter) {
  const result = JSON.parse(await page.evaluate(() => JSON.stringify(globalThis.result)));
  const actual = result.map(({ _id, _rev, _version, _conflicts, ...fields }) => [_id, fields]);
  const expected = Object.entries(records).filter(([, record]) => filter(record));
  assert.equal(actual.length, expected.length);
  assert.deepEqual(Object.fromEntries(actual), Object.fromEntries(expected));
}

async function measureList(row, operations, site) {
  await measure(row, () => run(operations, site));
  await check((record) => record.site === site);
}

try {
  await load();
  await measure("first sync", () => run(["open", "download"]));
  await context.setOffline(true);
  await run(["all"]);
  await check(() => true);
  await context.setOffline(false);

  // PouchDB's first upload compares all records with the server. No row includes that.
  await load();
  await run(["open", "upload"]);
  await context.setOffline(true);
  await measure("offline edits, one after the other", () => run(["edit"], edited));
  for (const id of edited) records[id].checks.oil = true;
  await measure("their upload, until both sides are in sync", async () => {
    await context.setOffline(false);
    await run(adapter ? ["upload", "download"] : ["upload"]);
  });

  await load();
  await measureList("list 1% after a reload, no index", ["open", "scan"], 1);
  if (adapter) await measure("build PouchDB's index", () => run(["index"]));
  await load();
  await measureList("list 1% after a reload, PouchDB with index", ["open", "list"], 2);
  await measureList("list another 1%, PouchDB with index", ["list"], 3);
  console.log(JSON.stringify(times));
} finally {
  await context.close();
  server.close();
}
