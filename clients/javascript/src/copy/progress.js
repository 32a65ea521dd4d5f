// Stores a page of changes, together with the progress of its download.
//
// A position belongs to a collection, a prefix, rights and a filter. `meta` has a progress for each.
// Each full read begins a new round. Rows get the current round, and at the end of a full read,
// those of earlier rounds are deleted. If the cluster may have lost writes, a full read sets aside
// the rows that it would destroy.

import { newerState } from "./clocks.js";
import { prefixRange, rangeOf, rowKey } from "./database.js";
import { markOwnEdits } from "./own_edits.js";
import { rowWriter } from "./rows.js";

/** @import { ChangesPage } from "../api.js" */
/** @import { Clock } from "./clocks.js" */
/** @import { Table } from "./database.js" */
/** @import { Access } from "./synced_store.js" */

/**
 * @typedef {{ collection: string, prefix: string, maxEntities: number, access: Access,
 *   filter?: import("./app/copy_filter.js").CopyFilter, admits?: Admits }} Scope
 */
/**
 * @typedef {(tables: Record<string, Table>, page: ChangesPage, progress: Progress) => Promise<boolean>}
 *   Admits Only the scope of a shared folder has it. If it returns false, the download ends.
 */
/**
 * @typedef {object} Progress
 * @property {string} [since]
 * @property {number} [round]
 * @property {boolean} [isComplete]
 * @property {string[]} [prefixes] Those whose rows are all here: see `sync/new_rights.js`.
 * @property {boolean} [mayBeLost]
 * @property {boolean} [wasEmpty]
 * @property {number} [storedMs] The time of the last page.
 * @property {boolean} [hasDoubtfulRows] A node that is behind has added rows under a filter.
 * @property {string} [awaited] Further positions whose writes the rows contain.
 * @property {string[]} [deferred] The keys whose large values the pages have left out.
 * @property {string[]} [tooLarge] Those of them that no node can send.
 * @property {{ since: string, isComplete: boolean, deferred?: string[] }} [detour] The progress on
 *   nodes that are behind. Meanwhile `since` stays as it is, and no row is swept.
 * @property {[string, Clock | undefined][]} [deletions] The rows that were deleted last.
 * @property {{ limit: number, excess: number, since: string, skipsRest: boolean }} [overflow] The
 *   collection exceeds `limit`. It may fit after `excess` more deletions.
 */

const MAX_DELETIONS = 1_000;
/** A node takes this many awaited positions. */
const MAX_AWAITED = 8;

/** @param {Progress} progress */
export const deferredKeys = (progress) => (progress.detour ?? progress).deferred ?? [];

/** @param {Scope} scope */
export function progressKey({ collection, prefix, access, filter }) {
  if (filter) return [collection, prefix, access.id, filter.json];
  return access.id ? [collection, prefix, access.id] : [collection, prefix];
}

/** @param {Table} meta @param {Scope} scope @returns {Promise<Progress>} */
export async function readProgress(meta, scope) {
  const progress = (await meta.get(progressKey(scope))) ?? {};
  return progress.overflow?.limit < scope.maxEntities ? {} : progress;
}

/**
 * Like `readProgress`. A new prefix or new rights have no position that could show missing writes,
 * so they await the positions with which their rows came.
 * @param {Table} meta
 * @param {Scope} scope
 * @returns {Promise<Progress>}
 */
export async function inheritProgress(meta, scope) {
  const progress = await readProgress(meta, scope);
  if (Object.keys(progress).length) return progress;
  /** @type {Progress[]} */
  const others = await Promise.all(
    (await overlappingKeys(meta, scope)).map((key) => meta.get(key)),
  );
  const positions = others.flatMap(({ since, detour }) => [since, detour?.since]).filter(Boolean);
  return {
    awaited: positions.slice(0, MAX_AWAITED).join() || undefined,
    mayBeLost: others.some(({ mayBeLost }) => mayBeLost),
    deletions: others
      .flatMap(({ deletions = [] }) => deletions)
      .filter(([key, clock]) => !clock?.hasLeft && scope.access.allows(scope.collection, key)),
  };
}

/** Returns the prefixes of the keys that are under both lists. @param {string[]} ones @param {string[]} others */
export function intersect(ones, others) {
  const within = (/** @type {string[]} */ inner, /** @type {string[]} */ outer) =>
    inner.filter((prefix) => outer.some((other) => prefix.startsWith(other)));
  return [...new Set([...within(ones, others), ...within(others, ones)])];
}

/** Returns the keys of all progress that shares rows. @param {Table} meta @param {Pick<Scope, "collection" | "prefix">} scope */
export async function overlappingKeys(meta, { collection, prefix }) {
  const keys = /** @type {string[][]} */ (await meta.keys(rangeOf(collection)));
  return keys.filter(([, other]) => other.startsWith(prefix) || prefix.startsWith(other));
}

/**
 * Returns the stored value for each change, unless other rows have changed too. It is null for a
 * record that is deferred, or was outside the filter already. If the collection does not fit, its
 * rows are deleted.
 * @param {Record<string, Table>} tables
 * @param {Scope} scope
 * @param {Progress} progress
 * @param {ChangesPage} page
 * @param {typeof import("./sync/set_aside.js").setAside} [setAside]
 */
export async function storePage(tables, scope, progress, page, setAside) {
  const { entities, meta } = tables;
  const { collection, prefix, maxEntities, access, filter } = scope;
  const isForeign = await filter?.readForeignRows(entities, meta, scope);
  let { hasDoubtfulRows } = progress;
  const { token: since, awaited } = page;
  const range = prefixRange(collection, prefix);
  const round = ((await meta.get("round")) ?? 0) + (progress.since ? 0 : 1);
  meta.put(round, "round");
  const firstRound = progress.round ?? round;
  const isOld = (/** @type {{ round?: number }} */ row) => (row.round ?? 0) < firstRound;
  const wasEmpty = progress.since ? progress.wasEmpty : !(await entities.keys(range, 1)).length;
  const compares = awaited || progress.isComplete;
  const keys = page.items.map(rowKey);
  const rows = await Promise.all(
    compares || setAside || !wasEmpty ? keys.map((key) => entities.get([collection, key])) : [],
  );
  await markOwnEdits(tables, page.items, rows);
  const putRow = await rowWriter({ entities, meta });
  const deleted = new Map(progress.deletions);
  const omitted = new Set(deferredKeys(progress));
  const tooLarge = new Set(progress.tooLarge);
  /** @type {{ change: import("../types.js").Change, value: any }[]} */
  const deletedRows = [];
  const values = page.items.map((change, index) => {
    const key = keys[index];
    if (change.too_large) tooLarge.add(key);
    else tooLarge.delete(key);
    if (!change.value && !change.deleted && !change.left) {
      omitted.add(key);
      return null;
    }
    const ours = rows[index] ?? { clock: deleted.get(key) };
    const theirs = { value: change.deleted ? undefined : change.value, clock: change.clock };
    // This value completes a full read, which replaces even a newer row.
    const replaces = omitted.delete(key) && !awaited && ours.value && isOld(ours);
    if (change.left && (ours.value ? isForeign?.(ours) : !ours.clock)) return null;
    const state =
      compares && !replaces ? newerState(collection, ours, theirs, Boolean(awaited)) : theirs;
    if (state === ours) return ours.value;
    const mayBeLost = !change.left || filter?.isRolledBack(ours, theirs);
    if (!awaited && ours.value && isOld(ours) && mayBeLost)
      setAside?.(tables.setAside, ours, theirs.value);
    const { value, clock } = state;
    if (filter && awaited && value && (!ours.value || filter.excludes(ours)))
      hasDoubtfulRows = true;
    deleted.delete(key);
    if (value) putRow({ collection, key, value, clock, round: (awaited && ours.round) || round });
    else {
      entities.delete([collection, key]);
      if (change.deleted && ours.value) deletedRows.push({ change, value: ours.value });
      deleted.set(key, change.left && clock ? { ...clock, hasLeft: true } : clock);
    }
    return value;
  });
  const isComplete = progress.isComplete || progress.detour?.isComplete || page.next === null;
  const hasSwept = isComplete && !compares && !wasEmpty;
  for (const row of hasSwept ? await entities.list(range) : []) {
    if (!isOld(row) || !access.allows(collection, row.key) || isForeign?.(row)) continue;
    if (omitted.has(row.key)) continue;
    setAside?.(tables.setAside, row);
    entities.delete([collection, row.key]);
  }
  let excess = maxEntities === Infinity ? 0 : (await entities.count(range)) - maxEntities;
  if (filter && excess > 0) excess = (await filter.count(entities, prefix)) - maxEntities;
  if (excess <= 0) {
    const deferred = [...omitted];
    const fullRead = (!isComplete || omitted.size > 0) && {
      wasEmpty,
      mayBeLost: progress.mayBeLost,
    };
    const next = awaited
      ? { ...progress, awaited, hasDoubtfulRows, detour: { since, isComplete, deferred } }
      : { since, round: firstRound, isComplete, deferred, ...fullRead };
    const deletions = [...deleted].slice(-MAX_DELETIONS);
    const prefixes = filter ? undefined : access.rangesIn(collection).prefixes;
    meta.put(
      { ...next, prefixes, deletions, tooLarge: [...tooLarge], storedMs: Date.now() },
      progressKey(scope),
    );
    return { fits: true, deferred, tooLarge, deletedRows, values: hasSwept ? undefined : values };
  }
  entities.clear(range);
  // The positions of other prefixes count on these rows.
  for (const key of await overlappingKeys(meta, scope))
    if (!(await meta.get(key)).overflow) meta.delete(key);
  const overflow = { limit: maxEntities, excess, since, skipsRest: !isComplete };
  // Before a sweep, the count may include rows that no longer exist. Then the copy reads again.
  if (!progress.isComplete && !wasEmpty && !hasSwept) return {};
  meta.put({ overflow }, progressKey(scope));
  return { fits: false };
}
