// The transitions of a download. They are pure. `docs/design/local-copy.md` explains them.

import { rowKey } from "../database.js";
import { isComplete, mayBeLost, omittedOf } from "../progress.js";

/** @import { Change, ChangesPage } from "../../api.js" */
/** @import { Behind, Omitted, State, TooLarge } from "../progress.js" */

/**
 * @typedef {object} Step
 * @property {State} state
 * @property {RowRule} [rows] Without it, the rows of the page are not stored.
 * @property {Next} next
 */
/**
 * @typedef {"page" | "deferred" | "upload" | "done" | "stop"} Next What the loop does: it asks for a
 *   page or a deferred record, or uploads first, or ends with the scope in the copy, or without it.
 */
/**
 * @typedef {object} RowRule
 * @property {"replace" | "update" | "behind"} mode A full read replaces each row. The others
 *   compare clocks.
 * @property {number} round That of the last full read.
 * @property {"none" | "later" | "now"} sweep When the rows of earlier rounds are deleted.
 */
/** @typedef {{ round: number, wasEmpty: boolean }} NewRead The facts of a full read that begins now. */

/** False if the page has left the value out. @param {Change} change */
export const hasContent = ({ value, deleted, left }) => Boolean(value || deleted || left);

/** A removed member that is long, or no text, has no name in a page. @param {Change} change */
const isUnnamed = ({ deleted, value }) => deleted && value?.member === null;

/** @param {State} state @param {ChangesPage} page @param {NewRead} newRead @returns {Step} */
export function onPage(state, page, newRead) {
  if (state.name === "tooLarge") return countDeletions(state, page);
  const base = state.name === "behind" ? state.base : state;
  const { round, wasEmpty } = base.name === "start" ? newRead : { wasEmpty: false, ...base };
  const hasOldRows = base.name !== "current" && !wasEmpty;
  const omitted = omittedAfter(state, page);
  const isLast = page.next === null;
  const next = !isLast ? "page" : omitted.deferred.length ? "deferred" : "done";
  const since = page.token;

  if (page.awaited) {
    const { awaited } = page;
    const hasDoubtfulRows = state.name === "behind" && state.hasDoubtfulRows;
    const own = { base, awaited, isComplete: isLast || isComplete(state), hasDoubtfulRows };
    const sweep = hasOldRows ? "later" : "none";
    return {
      state: { name: "behind", since, ...omitted, ...own },
      rows: { mode: "behind", round, sweep },
      next,
    };
  }
  if (state.name === "behind") return { state: caughtUp(state, since), next: "page" };
  if (state.name === "current" && page.items.some(isUnnamed))
    return { state: { name: "start", awaited: since }, next: "page" };

  const mode = state.name === "current" ? "update" : "replace";
  /** @type {RowRule} */
  const rows = { mode, round, sweep: !hasOldRows ? "none" : isLast ? "now" : "later" };
  const common = { since, round, ...omitted, mayBeLost: mayBeLost(state) };
  if (state.name !== "current" && !isLast)
    return { state: { name: "reading", ...common, wasEmpty }, rows, next };
  // The omitted values still belong to the full read.
  common.mayBeLost &&= omitted.deferred.length + omitted.oversized.length > 0;
  return { state: { name: "current", ...common }, rows, next };
}

/** No node can continue from the position. @param {State} state @returns {Step} */
export function onGone(state) {
  return { state: { name: "start", mayBeLost: state.name !== "tooLarge" }, next: "upload" };
}

/**
 * The rows of a page have exceeded `limit` by `excess`, so all rows of the scope are deleted.
 * @param {Required<Step>} step That of the page.
 * @param {ChangesPage} page
 * @param {{ limit: number, excess: number }} size
 * @returns {Step}
 */
export function onOverflow({ state, rows }, page, size) {
  // The count may include rows that no longer exist.
  if (rows.sweep === "later") return { state: { name: "start" }, next: "page" };
  const skipsRest = !isComplete(state);
  return { state: { name: "tooLarge", since: page.token, ...size, skipsRest }, next: "stop" };
}

/** The missing writes have arrived. The next node must also have those up to `awaited`. @param {Behind} state @param {string} awaited @returns {State} */
function caughtUp({ base, hasDoubtfulRows }, awaited) {
  // These records may have left the filter before the position of `base`, so no change would name them.
  if (hasDoubtfulRows) return { name: "start", awaited, mayBeLost: base.mayBeLost };
  return { ...base, awaited };
}

/** @param {TooLarge} state @param {ChangesPage} page @returns {Step} */
function countDeletions(state, { items, next, token }) {
  const excess = state.excess - items.filter(({ deleted, left }) => deleted || left).length;
  if (excess <= 0) return { state: { name: "start" }, next: "page" };
  return {
    state: { ...state, since: token, excess, skipsRest: state.skipsRest && next !== null },
    // The pages that have skipped the rest had no deletions to count.
    next: next !== null || state.skipsRest ? "page" : "stop",
  };
}

/** @param {State} state @param {ChangesPage} page @returns {Omitted} */
function omittedAfter(state, { items }) {
  const before = omittedOf(state);
  const [deferred, oversized] = [new Set(before.deferred), new Set(before.oversized)];
  for (const change of items) {
    const key = rowKey(change);
    deferred.delete(key);
    oversized.delete(key);
    if (!hasContent(change)) (change.too_large ? oversized : deferred).add(key);
  }
  return { deferred: [...deferred], oversized: [...oversized] };
}
