// Keeps an edit that gives a role behind the edits in its folder. Those may remove what the new
// member must not see. An edit that only lowers the roles which a node has confirmed gives none.

import { editsOf, prefixRange } from "../database.js";
import { grantsRole, roleRank, withAccess, writtenMembers } from "../members.js";
import { memberOf } from "../merge_patch.js";
import { changeKey, groupBy, MAX_EDITS, withDoubt } from "../queue.js";

/** @import { EditQueue, Tables } from "../database.js" */
/** @import { PendingEdit } from "../../types.js" */

/** The collections in which an edit can remove something from a shared folder. */
const FOLDER_COLLECTIONS = ["maps", "kv", "sets"];

/**
 * Returns the edits that give a role. A revocation that a node stores can turn a waiting edit into
 * one of them, so each request asks again.
 * @param {Tables} tables
 * @param {PendingEdit[]} edits
 */
export async function grantsAmong(tables, edits) {
  const guards = [...groupBy(edits.filter(grantsRole), ({ key }) => key).values()];
  const grants = guards.map(async (candidates) => {
    const onlyLowers = await readLoweringTest(tables, candidates[0]);
    return candidates.filter((edit) => !onlyLowers(edit));
  });
  return new Set((await Promise.all(grants)).flat());
}

/** Returns the test for the edits of a guard that only lower its roles. @param {Tables} tables @param {PendingEdit} guard */
async function readLoweringTest({ entities, edits: queue }, guard) {
  const [row, queued] = await Promise.all([
    entities.get(["maps", guard.key]),
    editsOf(queue, guard),
  ]);
  const confirmed = row?.value.fields?.members;
  const writes = queued.flatMap((edit) =>
    Object.keys(writtenMembers(edit)).map((name) => ({ name, edit })),
  );
  const writesByName = groupBy(writes, ({ name }) => name);
  // A batch gives Bob `write`, and a later edit `read`. If that arrived first, the batch could win.
  const wouldPass = (/** @type {PendingEdit} */ edit, /** @type {string} */ name) =>
    writesByName
      .get(name)
      ?.some(({ edit: other }) => other.seq < edit.seq && changeKey(other) !== changeKey(edit));
  return (/** @type {PendingEdit} */ edit) =>
    withAccess(writtenMembers(edit)).every(
      ([name, role]) =>
        roleRank(role) < roleRank(memberOf(confirmed, name)) && !wouldPass(edit, name),
    );
}

/** A node may have an edit that was sent, so holding it back would protect nothing. @param {Tables} tables @param {PendingEdit[][]} lists */
export function newGrants(tables, lists) {
  const unsent = lists.flat().filter(({ state }) => state !== "sent");
  return grantsAmong(tables, unsent);
}

/** Returns the lists of linked edits that have no new grant. @param {Tables} tables @param {PendingEdit[][]} lists */
export async function withoutGrants(tables, lists) {
  const grants = await newGrants(tables, lists);
  return lists.filter((linked) => !linked.some((edit) => grants.has(edit)));
}

/** Returns the first edits in the folders of some guards. @param {EditQueue} queue @param {PendingEdit[]} guards @returns {Promise<PendingEdit[]>} */
export async function folderEdits(queue, guards) {
  const reads = [...new Set(guards.map(({ key }) => `${key}/`))].flatMap((folder) =>
    FOLDER_COLLECTIONS.map((collection) =>
      queue.list({ ...prefixRange(collection, folder), index: "entity" }, MAX_EDITS),
    ),
  );
  return (await Promise.all(reads)).flat();
}

/**
 * Refuses the edits that give a role while an edit in their folder is refused, or is an old repeat.
 * @param {Tables} tables
 * @param {PendingEdit[][]} next
 * @returns {Promise<import("./results.js").EditResult[]>}
 */
export async function heldGrants(tables, next) {
  const { edits: queue, setAside } = tables;
  const grants = await newGrants(tables, next);
  if (grants.size === 0) return [];
  const nextSeqs = new Set(next.flat().map(({ seq }) => seq));
  /** @type {PendingEdit[]} */
  const stuck = [
    ...(await folderEdits(queue, [...grants])).filter(
      ({ refusal, seq }) => refusal && !nextSeqs.has(seq),
    ),
    ...(await setAside.list()).flatMap(({ edit }) => (edit.heldBy ? edit : [])),
  ];
  return next.flatMap((linked) => {
    const folders = linked.filter((edit) => grants.has(edit)).map(({ key }) => `${key}/`);
    const cause = stuck.find(({ key }) => folders.some((folder) => key.startsWith(folder)));
    if (!cause) return [];
    const why = `the change of ${cause.key} must arrive first: correct or discard it`;
    return linked.map(withDoubt).map((edit) => ({ edit, result: { status: "behind", why } }));
  });
}
