// Removes the data that a user may no longer read, for example after leaving a team.

import { rangeOf } from "../database.js";
import { COLLECTIONS } from "../synced_store.js";

/** @import { Edit } from "../../types.js" */
/** @import { Database, Table } from "../database.js" */
/** @import { Access } from "../synced_store.js" */

/** Replaces the id of the rights in the key of a position from which no download may continue. */
export const FORMER_RIGHTS = "former";

/**
 * Pending changes stay.
 * @param {Database} database
 * @param {Omit<Access, "verify">} access Rights that a node has just confirmed.
 */
export async function removeForbidden(database, { id, allows }) {
  if (!id) return;
  const isAllowed = (/** @type {Edit} */ edit) => allows(edit.collection, edit.key);
  const hasChanged = await database.write(["entities", "meta"], async (tables) => {
    const { entities, meta } = tables;
    // Another tab may have downloaded with an older token since the last time.
    const hadOtherRights = await retirePositions(meta, { id, allows });
    if (!hadOtherRights && (await meta.get("rights")) === id) return false;
    meta.put(id, "rights");
    for (const [collection, key] of /** @type {string[][]} */ (await entities.keys()))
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
 * shows if the cluster has lost writes. Returns true if there were any.
 * @param {Table} meta
 * @param {Omit<Access, "verify">} access
 */
async function retirePositions(meta, { id, allows }) {
  const lists = await Promise.all(COLLECTIONS.map((name) => meta.keys(rangeOf(name))));
  const keys = /** @type {string[][]} */ (lists.flat()).filter(
    ([, , rights]) => rights !== id && rights !== FORMER_RIGHTS,
  );
  for (const key of keys) {
    /** @type {import("../progress.js").Progress} */
    const progress = await meta.get(key);
    const deletions = progress.deletions?.filter(([row]) => allows(key[0], row));
    meta.put({ ...progress, deletions }, [key[0], key[1], FORMER_RIGHTS]);
    meta.delete(key);
  }
  return keys.length > 0;
}
