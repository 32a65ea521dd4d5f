// The package as a user installs it.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

const SOURCE = fileURLToPath(new URL("..", import.meta.url));
const PROGRAM = `
import { type Contact, Grapevine } from "grapevine-client";

const grapevine = new Grapevine({ nodes: ["localhost:7801", "https://example.org/gv/"] });
console.log(grapevine.nodes.join(" "));

export async function firstStreet(): Promise<string | null | undefined> {
  const contact: Contact = await grapevine.contacts.get("ada");
  // @ts-expect-error An address has no such part.
  contact.addresses[0].planet;
  return contact.addresses[0].street;
}
`;

/** @param {string} cwd @param {string} command @param {string[]} args */
function run(cwd, command, ...args) {
  const { status, stdout, stderr } = spawnSync(command, args, { cwd, encoding: "utf8" });
  assert.equal(status, 0, stdout + stderr);
  return stdout.trim();
}

test("a strict TypeScript program compiles against the packed package, and runs", async (t) => {
  const project = await mkdtemp(join(tmpdir(), "grapevine-"));
  t.after(() => rm(project, { recursive: true }));
  const archive = run(SOURCE, "npm", "pack", "--silent", "--pack-destination", project);
  await writeFile(join(project, "package.json"), '{"type": "module"}');
  await writeFile(join(project, "main.ts"), PROGRAM);
  run(project, "npm", "install", "--offline", "--no-audit", `./${archive}`);
  run(project, join(SOURCE, "node_modules/.bin/tsc"), "--strict", "--target", "es2022", "--module", "nodenext", "main.ts");
  assert.equal(run(project, "node", "main.js"), "http://localhost:7801 https://example.org/gv");
});
