// Removes the data that a user may no longer read, for example after leaving a team.

import { rangeOf } from "../database.js";
import { COLLECTIONS, intersect } from "../scopes.js";
import { FOLDER_RIGHTS, withFolders } from "./folders.js";

/** @import { Edit } from "../../types.js" */
/** @import { Database, Meta } from "../database.js" */
/** @import { Access } from "../scopes.js" */

/** Replaces the id of the rights in the key of a position from which no download may continue. */
export const FORMER_RIGHTS = "former";

/**
 * Pending changes stay.
 * @param {Database} database
 * @param {Omit<Access, "verify">} access Rights that a node has just confirmed.
 */
export async function removeForbidden(database, access) {
  const { id } = access;
  if (!id) return;
  const hasChanged = await database.write(["entities", "meta"], async (tables) => {
    const { entities, meta } = tables;
    // Another tab may have downloaded with an older token since the last time.
    const hadOtherRights = await retirePositions(meta, access);
    if (!hadOtherRights && (await meta.get("rights")) === id) return false;
    meta.put(id, "rights");
    const allows = await withFolders(meta, access.allows);
    const isAllowed = (/** @type {Edit} */ edit) => allows(edit.collection, edit.key);
    for (const [collection, key] of await entities.keys())
      if (!allows(collection, key)) entities.delete([collection, key]);
    meta.put(((await meta.get("recent")) ?? []).filter(isAllowed), "recent");
    return true;
  });
  if (!hasChanged) return;
  database.broadcast();
  database.onMessage?.();
}

/**
 * The positions of other rights count on the removed rows. One stays under another key, because it
 * shows if the cluster has lost writes, and still covers the remaining rows. Returns true if there were any.
 * @param {Meta} meta
 * @param {Omit<Access, "verify">} access
 */
async function retirePositions(meta, { id, allows, rangesIn }) {
  const lists = await Promise.all(COLLECTIONS.map((name) => meta.keys(rangeOf(name))));
  const keys = lists.flat().filter(([, , rights]) => rights !== id && rights !== FOLDER_RIGHTS);
  const current = keys.filter(([, , rights]) => rights !== FORMER_RIGHTS);
  // The rows of a former position are removed too. The current ones come last, and replace those.
  for (const key of [...keys.filter((key) => !current.includes(key)), ...current]) {
    const [collection, prefix] = key;
    const progress = await meta.get(key);
    if (!progress) continue;
    const deletions = progress.deletions?.filter(([row]) => allows(collection, row));
    const prefixes =
      progress.prefixes && intersect(progress.prefixes, rangesIn(collection).prefixes);
    meta.delete(key);
    meta.put({ ...progress, deletions, prefixes }, [collection, prefix, FORMER_RIGHTS]);
  }
  return current.length > 0;
}
