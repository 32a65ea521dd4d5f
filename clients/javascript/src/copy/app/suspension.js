// Suspended edits: those that exceed the quota, or that a line or a firewall does not let through.
// They stay in the queue, so the copy still shows them.
//
// The edits of one entity must arrive in order, so later ones wait too. But a later edit may delete
// the entity or make it smaller. So the waiting edits are joined, and the result gets a new try.

import { GrapevineError } from "../../error.js";
import { formatJson } from "../../util.js";
import { entityOf, waitingEdits } from "../database.js";
import { hasMembers, isRemoval, literal, memberOf, mergePatch, putFields } from "../edits.js";
import { isSuspended, jsonBytes, orderedEntities, unitsOf } from "../queue.js";
import { INITIAL_BYTES } from "../transfer_size.js";

/** @import { Database } from "../database.js" */
/** @import { PendingEdit } from "../../types.js" */

/** The pause before a new try grows with the size of the edits, to spare a metered link. */
const MIN_PAUSE_MS = 2_000;
const MAX_PAUSE_MS = 600_000;
const RETRY_CHARS_PER_MS = 20;

/**
 * Suspends the units in `refused`, and those that must follow them. But if the edits of an entity
 * exceed the quota and can be joined, the result gets a new try.
 * @param {Database} database
 * @param {PendingEdit[]} refused Each has its reason in `overQuota` or `blocked`.
 */
export async function suspend(database, refused) {
  await database.write(["edits"], async ({ edits: queue }) => {
    const refusals = new Map(refused.map((edit) => [edit.seq, edit]));
    const joinable = refused.filter((edit) => edit.overQuota && !edit.group);
    for (const all of (await waitingEdits(queue, joinable)).values()) {
      const firstGroup = all.findIndex((edit) => edit.group);
      const edits = firstGroup < 0 ? all : all.slice(0, firstGroup);
      const joined = joinAll(edits);
      if (joined.length === edits.length) continue;
      for (const { seq } of edits) {
        queue.delete(seq);
        refusals.delete(seq);
      }
      for (const { overQuota, blocked, ...edit } of joined) queue.put(edit);
    }
    /** @type {Map<string, PendingEdit>} */
    const causes = new Map();
    for (const unit of unitsOf(await queue.list({ from: refused[0].seq }))) {
      const refusal = refusals.get(unit[0].seq);
      const cause = refusal ?? unit.map((edit) => causes.get(entityOf(edit))).find(Boolean);
      if (!cause) continue;
      for (const entity of orderedEntities(unit)) causes.set(entity, cause);
      const { overQuota, blocked } = cause;
      for (const edit of unit)
        queue.put({ ...edit, overQuota, blocked, isSent: (refusal ?? edit).isSent });
    }
  });
}

/** Lets the next upload send all suspended edits. @param {Database} database */
export async function resume(database) {
  await database.write(["edits"], async ({ edits: queue }) => {
    for (const { overQuota, blocked, ...edit } of await queue.list())
      if (overQuota || blocked) queue.put(edit);
  });
}

/**
 * Returns why edits are suspended, and when to try again, as `performance.now()`.
 * @param {Database} database
 */
export async function readSuspension(database) {
  const queue = await database.read(["edits"], ({ edits }) => edits.list());
  const edits = queue.filter(isSuspended);
  if (edits.length === 0) return undefined;
  const chars = edits.reduce((sum, edit) => sum + formatJson(edit).length, 0);
  return {
    error: edits[0].blocked
      ? new GrapevineError(edits[0].blocked, { kind: "blocked" })
      : new GrapevineError(edits[0].overQuota, { kind: "quota-exceeded", status: 403 }),
    retryAt: performance.now() + Math.min(MIN_PAUSE_MS + chars / RETRY_CHARS_PER_MS, MAX_PAUSE_MS),
  };
}

/** Returns fewer edits with the same effect, if it can. @param {PendingEdit[]} edits */
function joinAll(edits) {
  const lastRemoval = edits.findLastIndex(isRemoval);
  if (lastRemoval >= 0) return edits.slice(lastRemoval);
  const result = edits.slice(0, 1);
  for (const edit of edits.slice(1)) {
    const last = result[result.length - 1];
    const joined = join(last, edit);
    // The sum of several large edits could be too large for the line, or for any node.
    const fits =
      joined && jsonBytes(joined) <= Math.max(jsonBytes(last), jsonBytes(edit), INITIAL_BYTES);
    if (fits) result.pop();
    result.push(fits ? joined : edit);
  }
  return result;
}

/** @param {PendingEdit} first @param {PendingEdit} second @returns {PendingEdit | undefined} */
function join(first, second) {
  if (second.op === "put" && second.collection !== "contacts") return second;
  const { patch, creates, ...rest } = second;
  if (second.collection !== "maps" || creates?.some((path) => path.length === 0)) return undefined;
  // With the newer version, the first edit would replace values that the person had not seen.
  const edit = { ...rest, version: first.version };
  if (first.op === "patch") {
    const paths = first.creates && creates && [...first.creates, ...creates];
    return { ...edit, patch: joinPatches(first.patch, patch), creates: paths };
  }
  const patched = /** @type {object} */ (mergePatch(putFields(first.fields), patch));
  const fields = Object.entries(patched).map(([name, value]) => [
    name,
    literal(value) !== value ? { $replace: value } : value,
  ]);
  if (fields.length === 0) return { ...edit, op: "delete" };
  return { ...edit, op: "put", fields: Object.fromEntries(fields) };
}

/** Joins two merge patches. @param {unknown} first @param {unknown} second @returns {any} */
function joinPatches(first, second) {
  if (second === undefined) return first;
  if (first === undefined || !hasMembers(second)) return second;
  if (!hasMembers(first)) return { $replace: mergePatch(literal(first), second) };
  const names = Object.keys({ ...first, ...second });
  return Object.fromEntries(
    names.map((name) => [name, joinPatches(memberOf(first, name), memberOf(second, name))]),
  );
}
