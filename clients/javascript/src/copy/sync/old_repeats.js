// Sets aside the edits that got no response, and were first sent too long ago.
//
// A node may have applied them then, and cannot tell any more. Outside the queue, they hold back
// no other edit of their records, and hide no newer value.

import { indexRange } from "../database.js";
import { isRemoval } from "../edits.js";
import { isObject, memberOf } from "../merge_patch.js";
import { entityEdits, isCount } from "../queue.js";
import { isCreation } from "./map_change.js";

/** @import { Tables } from "../database.js" */
/** @import { PendingEdit, Refusal } from "../../types.js" */

const REASON = "the change got no response long ago, and may have been applied";

/**
 * Sets aside each repeat with its batch, and with the edits that need what these create.
 * @param {Tables} tables
 * @param {PendingEdit[]} repeats
 */
export async function setAsideRepeats({ edits: queue, setAside }, repeats) {
  /** @type {Map<number, PendingEdit>} */
  const held = new Map();
  const batches = new Set();
  for (const { seq, id: heldBy, key } of repeats) {
    /** @type {Refusal} */
    const refusal = { kind: "too_old", reason: REASON, key, errors: [], mayHaveArrived: true };
    const found = await queue.list({ from: seq }, 1);
    // The loop also visits the edits that it adds.
    for (const edit of found) {
      if (held.has(edit.seq)) continue;
      held.set(edit.seq, { ...edit, state: "failed", refusal, heldBy });
      if (edit.batch && !batches.has(edit.batch)) {
        batches.add(edit.batch);
        found.push(...(await queue.list(indexRange("batch", edit.batch))));
      }
      const others = isCount(edit) ? [] : await entityEdits(queue, edit);
      found.push(...others.filter((other) => other.seq > edit.seq && needs(other, edit)));
    }
  }
  for (const { seq, ...edit } of [...held.values()].sort((one, other) => one.seq - other.seq)) {
    queue.delete(seq);
    setAside.put({ edit });
  }
}

/** True if `earlier` creates what `later` changes. @param {PendingEdit} later @param {PendingEdit} earlier */
function needs(later, earlier) {
  const { collection, op, version, creates = [] } = earlier;
  if (collection === "kv") return false;
  if (collection === "sets") return isRemoval(later) && !later.version;
  if (!version && (op === "create" || op === "put" || isCreation(earlier))) return true;
  return creates.some((path) => isObject(path.reduce(memberOf, later.patch)));
}
