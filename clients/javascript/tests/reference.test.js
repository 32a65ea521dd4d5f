// The reference of the local copy lists what the code has.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";

const read = (/** @type {string} */ path) => readFileSync(new URL(path, import.meta.url), "utf8");
const page = read("../../../docs/reference/local-copy.md");
const files = readdirSync(new URL("../src", import.meta.url), { recursive: true, encoding: "utf8" });
const code = files.flatMap((name) => (name.endsWith(".js") ? read(`../src/${name}`) : [])).join("\n");

/** @param {string} text @param {RegExp} pattern */
const names = (text, pattern) => [...text.matchAll(pattern)].map((match) => match[1]).sort();
/** Returns the names in the first table of a section. @param {string} title */
const documented = (title) => names(page.split(`\n## ${title}\n`)[1].split("|\n\n")[0], /^\| `(\w+)`/gm);

for (const [title, type] of Object.entries({ Options: "CopyOptions", State: "CopyState", Queries: "Query" }))
  test(`the reference lists the properties of ${type}`, () => {
    const [definition] = code.split(new RegExp(`@typedef {object} ${type}\\b`))[1].split("*/");
    assert.deepEqual(documented(title), names(definition, /@property \{.*?\}[\s*]+\[?(\w+)/gs));
  });

test("the reference lists the events", () => {
  assert.deepEqual(documented("Events"), names(code.split("const EVENTS = ")[1].split(";")[0], /"(\w+)"/g));
});

test("the client loads no module on demand, because a bundler's extra file would be missing offline", () => {
  assert.deepEqual(names(code.replace(/\/\*\*.*?\*\//gs, ""), /\bimport\("(.*?)"/g), []);
});
