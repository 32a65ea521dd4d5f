// A filter means the same in a local copy and on a node. The Rust tests read the same cases.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Grapevine } from "../src/client.js";
import { compareValues, matches, parseWhere } from "../src/copy/app/where.js";
import { readJson } from "../src/util.js";
import { Cluster } from "./cluster.js";

/** @import { Fields, Where } from "../src/types.js" */

/** @type {{ ascending: unknown[], records: Record<string, Fields>, filters: [Where, string][], refused: unknown[] }} */
const { ascending, records, filters, refused } = readJson(readFileSync(new URL("filter_cases.json", import.meta.url), "utf8"));

test("the local copy agrees with the shared cases", () => {
  for (const [left, one] of ascending.entries())
    for (const [right, other] of ascending.entries()) assert.equal(Math.sign(compareValues(one, other)), Math.sign(left - right));
  for (const [where, expected] of filters) {
    const keys = Object.keys(records).filter((key) => matches(parseWhere(where), records[key]));
    assert.equal(keys.join(" "), expected);
  }
  for (const where of refused) assert.throws(() => parseWhere(where), TypeError);
});

test("the client finds and counts the shared cases on a node", async (context) => {
  const cluster = await Cluster.start(1);
  context.after(() => cluster.close());
  const { maps } = new Grapevine({ nodes: cluster.nodes[0].url });
  for (const [key, fields] of Object.entries(records)) await maps.put(key, fields);
  for (const [where, expected] of filters) {
    const keys = [];
    for await (const { key } of maps.find({ where })) keys.push(key);
    assert.equal(keys.join(" "), expected);
    assert.equal(await maps.count({ where }), keys.length);
  }
  await assert.rejects(maps.list({ where: { a: { eq: undefined, gt: 0 } } }), TypeError);
});
