// Stores the rows of a page by the rule of its step, together with the next state.

import { newerState } from "../clocks.js";
import { prefixRange, rowKey } from "../database.js";
import { markOwnEdits } from "../own_edits.js";
import { mayBeLost, omittedOf, overlappingProgress, progressKey } from "../progress.js";
import { rowWriter } from "../rows.js";
import { dropLostAsDeleted, keepDeleted } from "./deleted.js";
import { setAside, setAsideDeletions } from "./set_aside.js";
import { hasContent, onOverflow } from "./transitions.js";

/** @import { Change, ChangesPage } from "../../api.js" */
/** @import { CopyChange } from "../../types.js" */
/** @import { Row, Tables } from "../database.js" */
/** @import { Deletion, Progress, State } from "../progress.js" */
/** @import { Scope } from "../scopes.js" */
/** @import { RowRule, Step } from "./transitions.js" */

/**
 * @typedef {object} PageWrite
 * @property {Tables} tables
 * @property {Scope} scope
 * @property {Progress} before
 * @property {RowRule} rule
 * @property {(row: Row) => boolean} [isForeign] True if only the filter of another tab has the row.
 */

const MAX_DELETIONS = 1_000;

/**
 * Returns the step that was taken, and the rows that have changed; nothing for those if any may have.
 * @param {Tables} tables
 * @param {Scope} scope
 * @param {Progress} before
 * @param {ChangesPage} page
 * @param {Required<Step>} step
 * @returns {Promise<Step & { changes?: CopyChange[] }>}
 */
export async function storePage(tables, scope, before, page, step) {
  const { collection, maxEntities: limit, access, filter } = scope;
  const isForeign = await filter?.readForeignRows(tables, scope);
  const write = { tables, scope, before, rule: step.rows, isForeign };
  const { changes, deletions, deletedRows, hasNewMatch } = await mergeRows(write, page.items);
  if (step.rows.sweep === "now") await sweep(write, step.state);
  if (collection === "maps") await keepDeleted(tables, page, deletedRows);
  if (mayBeLost(before.state)) await dropLostAsDeleted(tables.setAside);
  const excess = await excessOf(tables, scope);
  // Until the sweep, the old rows may be the only copy of lost writes. So they get room of their own.
  const room = mayBeLost(before.state) && step.rows.sweep === "later" ? limit : 0;
  if (excess > room) return clearScope(tables, scope, onOverflow(step, page, { limit, excess }));
  if (mayBeLost(before.state) && !mayBeLost(step.state)) await setAsideDeletions(tables, scope);
  const isDoubtful = filter && hasNewMatch && step.state.name === "behind";
  const state = isDoubtful ? { ...step.state, hasDoubtfulRows: true } : step.state;
  const prefixes = filter ? undefined : access.rangesIn(collection).prefixes;
  tables.meta.put({ state, deletions, prefixes, storedMs: Date.now() }, progressKey(scope));
  return { ...step, state, changes: step.rows.sweep === "now" ? undefined : changes };
}

/** @param {PageWrite} write @param {Change[]} items */
async function mergeRows(write, items) {
  const { tables, scope, before, rule } = write;
  const { collection, filter } = scope;
  const keys = items.map(rowKey);
  const isFirstRead = rule.mode === "replace" && rule.sweep === "none" && !mayBeLost(before.state);
  const [rows, putRow, round, [hasEdits]] = await Promise.all([
    Promise.all(isFirstRead ? [] : keys.map((key) => tables.entities.get([collection, key]))),
    rowWriter(tables),
    tables.meta.get("round"),
    tables.edits.keys({}, 1),
  ]);
  await markOwnEdits(tables, items, rows);
  const omitted = omittedKeys(before.state);
  const deleted = new Map(before.deletions);
  /** @type {CopyChange[]} */
  const changes = [];
  /** @type {import("./deleted.js").DeletedRow[]} */
  const deletedRows = [];
  let hasNewMatch = false;
  for (const [index, change] of items.entries()) {
    const [key, row] = [keys[index], rows[index]];
    // A node lists each changed map that fails the filter, also one that this filter never had.
    const isOutside = change.left && (row ? write.isForeign?.(row) : !deleted.get(key));
    if (!hasContent(change) || isOutside) continue;
    const ours = row ?? { value: undefined, clock: deleted.get(key) };
    const theirs = { value: change.deleted ? undefined : change.value, clock: change.clock };
    const isOld = row && rule.mode !== "behind" && isBefore(row, rule);
    // An omitted value completes its full read, which replaces even a newer row.
    const replaces = rule.mode === "replace" || (isOld && omitted.has(key));
    const winner = replaces ? theirs : newerState(collection, ours, theirs, rule.mode === "behind");
    const { value, clock } = winner;
    // Without edits that wait, readers can take the value as it is.
    const current = hasEdits || filter?.excludes({ key, value }) ? undefined : { value };
    changes.push({ collection, key: change.key, current });
    if (winner === ours) continue;
    // A record that has left the filter is not lost, unless a restore has taken it back.
    if (isOld && mayBeLost(before.state) && (!change.left || filter?.isRolledBack(ours, theirs)))
      setAside(tables.setAside, row, value);
    deleted.delete(key);
    if (value) {
      hasNewMatch ||= !row || Boolean(filter?.excludes(row));
      // A node that is behind cannot confirm that the cluster still has the record.
      putRow({
        collection,
        key,
        value,
        clock,
        round: (rule.mode === "behind" && row?.round) || round,
      });
    } else {
      tables.entities.delete([collection, key]);
      if (change.deleted && row) deletedRows.push({ change, value: row.value });
      deleted.set(key, change.left && clock ? { ...clock, hasLeft: true } : clock);
    }
  }
  /** @type {Deletion[]} */
  const deletions = [...deleted].slice(-MAX_DELETIONS);
  return { changes, deletions, deletedRows, hasNewMatch };
}

/** True if no page has had the row since the full read began. @param {Row} row @param {RowRule} rule */
const isBefore = (row, rule) => (row.round ?? 0) < rule.round;

/** @param {State} state */
const omittedKeys = (state) => new Set(Object.values(omittedOf(state)).flat());

/** Deletes the rows that a full read has not listed. @param {PageWrite} write @param {State} after */
async function sweep({ tables, scope, before, rule, isForeign }, after) {
  const { collection, prefix, access } = scope;
  const omitted = omittedKeys(after);
  for (const row of await tables.entities.list(prefixRange(collection, prefix))) {
    const isOurs = access.allows(collection, row.key) && !isForeign?.(row);
    if (!isOurs || !isBefore(row, rule) || omitted.has(row.key)) continue;
    if (mayBeLost(before.state)) setAside(tables.setAside, row);
    tables.entities.delete([collection, row.key]);
  }
}

/** Returns by how many rows the scope exceeds its limit. @param {Tables} tables @param {Scope} scope */
async function excessOf({ entities }, { collection, prefix, maxEntities, filter }) {
  if (maxEntities === Infinity) return 0;
  const excess = (await entities.count(prefixRange(collection, prefix))) - maxEntities;
  return filter && excess > 0 ? (await filter.count(entities, prefix)) - maxEntities : excess;
}

/** @param {Tables} tables @param {Scope} scope @param {Step} step */
async function clearScope({ entities, meta }, scope, step) {
  entities.clear(prefixRange(scope.collection, scope.prefix));
  // The positions of other prefixes count on these rows.
  for (const { key, progress } of await overlappingProgress(meta, scope))
    if (progress.state.name !== "tooLarge") meta.delete(key);
  meta.put({ state: step.state }, progressKey(scope));
  return step;
}
