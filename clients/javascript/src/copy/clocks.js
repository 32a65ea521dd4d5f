// Keeps a change from replacing newer data. `docs/design/requests.md` explains the rules.

import { memberOf, mergePatch } from "./merge_patch.js";
import { versionAt, withCombined, withHiding } from "./versions.js";

/** @import { EntityClock } from "../api.js" */
/** @import { Fields, MapEntry } from "../types.js" */

/** @typedef {EntityClock & { isCombined?: boolean, hasLeft?: boolean }} Clock */
/** @typedef {{ value?: unknown, clock?: Clock }} RowState A deleted row has no value. */

/** Returns the writers of which `one` has more. @param {Clock} one @param {Clock} other */
export const writersAhead = (one, other) =>
  Object.keys(one.writes).filter((writer) => one.writes[writer] > (other.writes[writer] ?? 0));

/**
 * Returns the state of a row after a change.
 * @param {string} collection
 * @param {RowState} ours
 * @param {RowState} theirs
 * @param {boolean} isBehind True if the node says that it lacks writes.
 * @returns {RowState}
 */
export function newerState(collection, ours, theirs, isBehind) {
  if (!ours.clock || !theirs.clock) return theirs;
  const [local, remote] = [ours.clock, theirs.clock];
  const missing = writersAhead(local, remote);
  const hasNews = writersAhead(remote, local).length > 0;
  // A position does not show every missing write, for example those of a third node.
  if (!isBehind) return missing.length && !hasNews && !local.isCombined ? ours : theirs;
  if (!hasNews) return ours;
  if (collection === "kv") return (remote.time_ms ?? 0) < (local.time_ms ?? 0) ? ours : theirs;
  if (!missing.length) return theirs;
  if (!ours.value) return collection === "maps" ? ours : theirs;
  // Both nodes may have the same count, so the sum of two counters can be too high.
  if (!theirs.value || collection !== "maps") return ours;
  const clock = { writes: { ...remote.writes }, isCombined: true };
  for (const writer of missing) clock.writes[writer] = local.writes[writer];
  const [stored, changed] = /** @type {MapEntry[]} */ ([ours.value, theirs.value]);
  const isEarlier = Date.parse(changed.updated_at) < Date.parse(stored.updated_at);
  let result = stored;
  for (const { path, writer, seq } of remote.paths ?? []) {
    if (seq <= (local.writes[writer] ?? 0)) continue;
    const value = path.reduce(memberOf, changed.fields);
    const exists = path.reduce(memberOf, result.fields) !== undefined;
    if (value === undefined && !exists) continue;
    if (value !== undefined && exists && isEarlier) {
      result = withHiding(result, [path], versionAt(result, path));
      continue;
    }
    const leaf = /** @type {unknown} */ (value === undefined ? null : { $replace: value });
    const patch = path.reduceRight((inner, name) => ({ [name]: inner }), leaf);
    const fields = /** @type {Fields} */ (mergePatch(result.fields, patch));
    result = withCombined({ ...result, fields }, path, changed.version);
  }
  return { value: result, clock };
}
