// Reads the code of docs/guides/local-copy.md.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

const guide = readFileSync(new URL("../../../docs/guides/local-copy.md", import.meta.url), "utf8");

/** Returns the code blocks of one section. @param {string} heading @param {string} language A pattern. */
export function guideBlocks(heading, language) {
  const [, rest] = guide.split(`\n## ${heading}\n`);
  assert(rest, `the guide has no section "${heading}"`);
  const [section] = rest.split("\n## ");
  return [...section.matchAll(new RegExp(`\`{3}${language}\n(.*?)\`{3}`, "gs"))].map((match) => match[1]);
}
