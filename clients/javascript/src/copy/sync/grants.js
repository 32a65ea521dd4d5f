// Keeps an edit that gives a role behind the edits in its folder. Those may remove what the new
// member must not see.

import { prefixRange } from "../database.js";
import { grantsRole } from "../members.js";
import { MAX_EDITS, withDoubt } from "../queue.js";

/** @import { EditQueue, Tables } from "../database.js" */
/** @import { PendingEdit } from "../../types.js" */

/** The collections in which an edit can remove something from a shared folder. */
const FOLDER_COLLECTIONS = ["maps", "kv", "sets"];

/** A node may have an edit that was sent, so holding it back would protect nothing. @param {PendingEdit} edit */
export const isNewGrant = (edit) => edit.state !== "sent" && grantsRole(edit);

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
export async function heldGrants({ edits: queue, setAside }, next) {
  const grants = next.flat().filter(isNewGrant);
  if (grants.length === 0) return [];
  const nextSeqs = new Set(next.flat().map(({ seq }) => seq));
  /** @type {PendingEdit[]} */
  const stuck = [
    ...(await folderEdits(queue, grants)).filter(
      ({ refusal, seq }) => refusal && !nextSeqs.has(seq),
    ),
    ...(await setAside.list()).flatMap(({ edit }) => (edit.heldBy ? edit : [])),
  ];
  return next.flatMap((linked) => {
    const folders = linked.filter(isNewGrant).map(({ key }) => `${key}/`);
    const cause = stuck.find(({ key }) => folders.some((folder) => key.startsWith(folder)));
    if (!cause) return [];
    const why = `the change of ${cause.key} must arrive first: correct or discard it`;
    return linked.map(withDoubt).map((edit) => ({ edit, result: { status: "behind", why } }));
  });
}
