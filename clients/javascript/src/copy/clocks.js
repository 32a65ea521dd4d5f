// Keeps a change from replacing newer data. `docs/design/requests.md` explains the rules.

/** @import { EntityClock } from "../api.js" */

/** @typedef {EntityClock & { hasLeft?: boolean }} Clock */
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
  if (!isBehind) return missing.length && !hasNews ? ours : theirs;
  if (!hasNews) return ours;
  if (collection === "kv") return (remote.time_ms ?? 0) < (local.time_ms ?? 0) ? ours : theirs;
  if (!missing.length) return theirs;
  // Each side has writes that the other lacks, and only a node can merge them. So our row stays
  // until a node has both. Only a map stays deleted against an edit.
  return ours.value || collection === "maps" ? ours : theirs;
}
