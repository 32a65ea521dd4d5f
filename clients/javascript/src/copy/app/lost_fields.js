// Finds the conflicts of an edit whose response was lost.

import { isSame, literal, memberOf } from "../edits.js";

/** @import { GrapevineError } from "../../error.js" */
/** @import { Grapevine } from "../../grapevine.js" */
/** @import { Conflict, Outcome, PendingEdit } from "../../types.js" */

/**
 * Returns the fields in which an edit lost. A node says that once, and the response may have been
 * lost.
 * @param {Grapevine} client
 * @param {PendingEdit} edit
 * @returns {Promise<Pick<Outcome, "later" | "deleted">>}
 */
export async function lostFields(client, { collection, key, fields, patch = fields }) {
  // A URL cannot name the keys "." and "..".
  if (!patch || collection === "sets" || /^\.\.?$/.test(key)) return {};
  const isMap = collection === "maps";
  const isOurs = (/** @type {Conflict} */ { field, path = [field], element, value }) => {
    if (element) return memberOf(patch[field], element) !== undefined;
    /** @type {unknown} */
    let written = patch;
    for (const name of path) written = literal(memberOf(written, name));
    return isSame(written, value);
  };
  try {
    const { items } = await client[isMap ? "maps" : "contacts"].conflicts(key);
    const later = items.filter(isOurs).map(({ field, path, shown }) => ({
      field,
      ...(path && { path }),
      value: shown.value,
      at: shown.at,
    }));
    if (later.length === 0) return {};
    return { later, deleted: isMap && !(await client.maps.get(key)) };
  } catch (error) {
    // Somebody has deleted it since. That must not hold up the queue.
    if (/** @type {GrapevineError} */ (error).kind !== "not-found") throw error;
    return {};
  }
}
