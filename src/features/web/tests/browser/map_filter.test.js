// The filter of the table means what `--where` means, and refuses the rest.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { after, test } from "node:test";
import { Grapevine } from "../../../../../clients/javascript/src/client.js";
import { Cluster, program, until } from "../../../../../clients/javascript/tests/cluster.js";
import { startBrowser, visit } from "../browser.js";

const cluster = await Cluster.start(1);
after(() => cluster.close());
const browser = await startBrowser();
after(() => browser.close());
const { url } = cluster.nodes[0];

const writes = Array.from({ length: 240 }, (_, n) => ({
  collection: "maps",
  op: "put",
  key: `orders/${1000 + n}`,
  fields: {
    n,
    status: n % 2 ? "open" : "done",
    tags: n % 3 ? ["blue"] : ["red"],
    "ship to": ["New York", "x,y", "2", "O'Neil", "Rome"][n % 5],
  },
}));
await new Grapevine({ nodes: [url] }).request("POST", "/v1/batch", { json: { writes } });

const { page, errors } = await visit(browser, `${url}/#/maps`);
const total = page.locator(".maps footer").getByRole("status");

/** @param {string} text */
async function filter(text) {
  await page.getByRole("searchbox", { name: "Filter" }).fill(text);
  await page.keyboard.press("Enter");
}

test("a filter counts the same maps as the command line", async () => {
  // Two neighbors have different counts, so an old count cannot pass.
  for (const comparisons of [
    ["status=open", "tags contains red"],
    ["n in 1, 2,3", "status <> done"],
    ["'ship to' IN ('x,y', \"2\")"],
    ["n >= 10", "n<17", "missing==null"],
    ["'ship to'=O'Neil"],
    ["'ship to'=2"],
    ['"ship to" in ["New York",null]', "tags CONTAINS 'red'"],
    ["n!=123456789012345678901"],
  ]) {
    const flags = comparisons.flatMap((comparison) => ["--where", comparison]);
    const count = Number(execFileSync(program, ["--node", url, "map", "list", "--count", ...flags]));
    await filter(comparisons.join(" "));
    await total.getByText(`${count} maps`, { exact: true }).waitFor();
  }
  assert.deepEqual(errors, []);
});

test("any other text is refused, and shows neither rows nor a count", async () => {
  for (const text of [
    "status=open tags has red",
    "status=open or status=done",
    "status=open, n>2",
    "status=open AND n>2",
    "status=op*",
    "status=~open",
    "status=“open”",
    "status not in open",
    "status in open done",
    "n=>1",
    "n=[1]",
    "n>1 n>2",
    "status=",
  ]) {
    await filter(text);
    await page.getByRole("alert").getByText("Compare fields").waitFor();
    assert.deepEqual([await total.innerText(), await page.getByRole("row").count()], ["", 0], text);
    await filter("");
    await total.getByText("240 maps").waitFor();
  }
});

test("a new filter begins at its first row", async () => {
  await filter("");
  await total.getByText("240 maps").waitFor();
  const grid = page.getByRole("grid");
  for (const key of ["PageDown", "PageDown", "PageDown"]) await grid.press(key);
  await filter("status=open");
  await total.getByText("120 maps").waitFor();
  await until(() => grid.evaluate(({ scrollTop }) => scrollTop === 0), "the table is at its top");
  await grid.press("Enter");
  await page.getByRole("heading", { name: "orders/1001" }).waitFor();
});
