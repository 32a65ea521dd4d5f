// The property "an edit contains only what the person changed", for the contact form and every card in tests/data.
//
// In each round, a person edits some fields of each contact offline, and a colleague edits others. After the last round, every
// field has been edited. SEED chooses other fields, and CARDS names a further folder of cards.
import "fake-indexeddb/auto";
import assert from "node:assert/strict";
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import {
  draftOf,
  ENTRY_PARTS,
  NAME_PARTS,
  patchOf,
  TEXTS,
} from "../../../src/features/web/page/lazy_views/contacts/contact_draft.js";
import { Grapevine, LocalCopy } from "../src/client.js";
import { Cluster, Link } from "./cluster.js";

const ROUNDS = 3;
const FOLDERS = [new URL("../../../tests/data", import.meta.url).pathname, process.env.CARDS ?? []].flat();
/** The lines of a card that an edit of a field may change. @type {Record<string, string[]>} */
const PROPERTIES = {
  name: ["FN"],
  name_parts: ["N"],
  nickname: ["NICKNAME"],
  organization: ["ORG"],
  department: ["ORG"],
  title: ["TITLE"],
  birthday: ["BDAY"],
  note: ["NOTE"],
  address: ["ADR", "LABEL"],
  addresses: ["ADR", "X-ABLABEL"],
  phones: ["TEL", "X-ABLABEL"],
  emails: ["EMAIL", "X-ABLABEL"],
  urls: ["URL", "X-ABLABEL"],
  groups: ["CATEGORIES"],
};

let seed = Number(process.env.SEED ?? 1);
/** A number below `count` (the generator of Park and Miller). @param {number} count */
function random(count) {
  seed = (seed * 48_271) % 2_147_483_647;
  return seed % count;
}

/** Every value of a contact, by its path in a patch. @param {any} contact @returns {Record<string, any>} */
function valuesOf(contact) {
  const entries = Object.entries(ENTRY_PARTS).flatMap(([list, parts]) =>
    contact[list].flatMap((/** @type {any} */ entry) =>
      ["label", ...parts].map((part) => [`${list}/${entry.id}/${part}`, entry[part]]),
    ),
  );
  return Object.fromEntries([
    ...TEXTS.map((name) => [name, contact[name]]),
    ...NAME_PARTS.map((name) => [`name_parts/${name}`, contact.name_parts?.[name] ?? null]),
    ...entries,
    ...["Added", ...contact.groups].map((group) => [`groups/${encodeURIComponent(group)}`, contact.groups.includes(group)]),
  ]);
}

/** Returns another value for a field; sometimes none. @param {string} path @param {any} old */
function otherValue(path, old) {
  if (path.startsWith("groups/")) return !old;
  const isOptional = path !== "name" && !/\/(number|address|url)$/.test(path) && !path.startsWith("addresses/");
  if (old && isOptional && random(4) === 0) return null;
  return path === "birthday" ? `${1700 + random(99)}-02-03` : `Text ${random(1e9)}; é`;
}

/** @param {[string, any][]} changes */
function patchFrom(changes) {
  /** @type {any} */
  const patch = {};
  for (const [path, value] of changes) {
    const names = path.split("/").map(decodeURIComponent);
    const last = names.pop() ?? "";
    names.reduce((parent, name) => (parent[name] ??= {}), patch)[last] = value;
  }
  return patch;
}

/** Types into the form. @param {any} draft @param {[string, any]} change */
function type(draft, [path, value]) {
  const [field, name, part] = path.split("/").map(decodeURIComponent);
  if (field === "groups")
    draft.groups = value ? [...draft.groups, name] : draft.groups.filter((/** @type {string} */ group) => group !== name);
  else if (part) draft[field].find((/** @type {any} */ entry) => entry.id === name)[part] = value ?? "";
  else draft[name ?? field] = value ?? "";
}

/** The unfolded lines of the only card in a group. @param {Grapevine} client @param {string} group */
async function linesOf(client, group) {
  const response = await client.contacts.export({ group });
  const lines = (await response.text()).replaceAll("\r\n ", "").split("\r\n");
  // The mark of an export has hashes of all values, so each edit changes it.
  return lines.filter((line) => !line.startsWith("X-GRAPEVINE-EXPORTED:"));
}

test("an edit of any field of any card contains and changes only that field", async (context) => {
  const cluster = await Cluster.start(1);
  const link = await Link.to(cluster.nodes[0].http);
  const colleague = new Grapevine({ nodes: cluster.nodes[0].url });
  const copy = await LocalCopy.open(new Grapevine({ nodes: link.url, rounds: 1 }), { collections: ["contacts"] });
  context.after(async () => {
    copy.close();
    link.close();
    await cluster.close();
  });
  for (const folder of FOLDERS)
    for (const name of (await readdir(folder, { recursive: true })).filter((name) => /\.(vcf|csv)$/.test(name)).sort()) {
      // These tables have records, and no people.
      if (name.startsWith("tables")) continue;
      const file = new Blob([await readFile(join(folder, name))]);
      const charset = name.endsWith("utf16-without-mark.vcf") ? "; charset=utf-16be" : "";
      const type = name.endsWith(".csv") ? "text/csv" : `text/vcard${charset}`;
      const imported = colleague.contacts.import(file, { type });
      // Foreign folders have files that are broken on purpose.
      await imported.catch((error) => assert(folder === process.env.CARDS, error));
    }
  // An export of one contact needs a group.
  /** @type {AsyncIterable<import("../src/types.js").Contact>} */
  const stored = colleague.pages("/v1/contacts");
  for await (const { id, groups } of stored) await colleague.contacts.patch(id, { groups: [...groups, id] });
  await copy.sync();
  /** The editor and the round of each field: an even number is the person, and half of it the round. */
  const turns = (await copy.list("contacts")).map(({ key, value }) => ({
    key,
    paths: Object.keys(valuesOf(value))
      .filter((path) => path !== `groups/${encodeURIComponent(key)}`)
      .map((path) => ({ path, turn: random(2 * ROUNDS) })),
  }));
  assert(turns.length >= 25, `${turns.length} contacts`);

  for (let round = 0; round < ROUNDS; round++) {
    link.set("partitioned");
    const checks = [];
    for (const { key, paths } of turns) {
      const contact = (await copy.get("contacts", key)) ?? assert.fail();
      const values = valuesOf(contact);
      /** @type {[string, any][][]} */
      const [ours, theirs] = [2 * round, 2 * round + 1].map((turn) =>
        paths.filter((entry) => entry.turn === turn).map(({ path }) => [path, otherValue(path, values[path])]),
      );
      const draft = draftOf(contact);
      assert.deepEqual(patchOf(contact, draft), {}, `the unchanged form of ${contact.name}`);
      for (const change of ours) type(draft, change);
      const patch = patchOf(contact, draft);
      assert.deepEqual(patch, patchFrom(ours), contact.name);
      if (ours.length) await copy.edit({ collection: "contacts", key, op: "patch", patch }, contact);
      const { groups, ...theirPatch } = patchFrom(theirs);
      const theirGroups = [...contact.groups, "Added"].filter((group) => groups?.[group] ?? contact.groups.includes(group));
      await colleague.contacts.patch(key, { ...theirPatch, groups: theirGroups });
      const present = (/** @type {object} */ all) =>
        Object.fromEntries(Object.entries(all).filter(([, value]) => value !== false));
      const local = present(valuesOf(await copy.get("contacts", key)));
      assert.deepEqual(local, present({ ...values, ...Object.fromEntries(ours) }), `${contact.name} in the copy`);

      const before = await linesOf(colleague, key);
      checks.push(async () => {
        const merged = await colleague.contacts.get(key);
        assert.deepEqual(present(valuesOf(merged)), present({ ...values, ...Object.fromEntries([...ours, ...theirs]) }));
        assert.equal(merged.conflicts, contact.conflicts, contact.name);
        const after = await linesOf(colleague, key);
        const edited = Object.keys(patch).flatMap((field) => PROPERTIES[field]);
        // Without parts, `N` has the full name. Generated groups of lines are numbered in their order.
        if (patch.name && !merged.name_parts) edited.push("N");
        const bare = (/** @type {string[]} */ lines) => lines.map((line) => line.replace(/^[\w-]+\./, ""));
        const others = (/** @type {string[]} */ lines) =>
          bare(lines)
            .filter((line) => ![...edited, "REV"].includes(line.split(/[;:]/)[0].toUpperCase()))
            .sort();
        assert.deepEqual(others(after), others(before), `the other lines of ${contact.name}`);
        const preferred = (/** @type {string[]} */ lines) =>
          bare(lines).filter((line) => /^(TEL|EMAIL|URL|ADR);[^:]*pref/i.test(line));
        assert.equal(preferred(after).length, preferred(before).length, `the preferred entries of ${contact.name}`);
      });
    }
    link.set("open");
    await copy.sync();
    assert.deepEqual(await copy.pending(), []);
    for (const check of checks) await check();
  }
  console.log(`# ${turns.length} contacts, ${turns.flatMap(({ paths }) => paths).length} fields`);
});
