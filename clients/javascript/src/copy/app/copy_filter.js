// The option `where` of a copy: it chooses the maps that a tab downloads and shows.
//
// Tabs with different filters share their rows, and each filter has its own position. So a read
// applies the filter again, and a download deletes no row on which another position counts.

import { formatJson, readJson } from "../../util.js";
import { writersAhead } from "../clocks.js";
import { prefixRange } from "../database.js";
import { isObject, memberOf } from "../merge_patch.js";
import { overlappingProgress, positionOf } from "../progress.js";
import { FORMER_RIGHTS } from "./rights.js";
import { matches, parseWhere } from "./where.js";

/** @import { Change, CopyOptions } from "../../types.js" */
/** @import { RowState } from "../clocks.js" */
/** @import { Meta, Tables } from "../database.js" */
/** @import { Progress } from "../progress.js" */
/** @import { Scope } from "../scopes.js" */

/** @typedef {{ key: string, value?: unknown }} FilteredRow */
/** @typedef {Progress & { key: string[], has: (row: FilteredRow) => boolean }} OtherFilter */

/** The rows of a filter stay this long after its last download, because a tab may still use it. */
const RETIRE_AFTER_MS = 30 * 86_400_000;

export class CopyFilter {
  #parts;

  /** Throws a `TypeError` if a filter is not valid. @param {CopyOptions["where"]} where */
  constructor(where = {}) {
    if (!isObject(where) || !Object.values(where).every(isObject))
      throw new TypeError('where needs a filter by prefix, such as { "orders/": { team: "red" } }');
    this.#parts = Object.entries(where).map(([prefix, filter]) => ({
      prefix,
      conditions: parseWhere(filter),
    }));
    /** The parameter `where_by_prefix`. It is also a part of the key of a position. */
    this.json = formatJson(where);
    /** @type {NonNullable<CopyOptions["where"]>} */
    this.where = readJson(this.json);
  }

  /** Returns the part that concerns a scope, if any. @param {string} collection @param {string} prefix */
  forScope(collection, prefix) {
    const parts = Object.entries(this.where).filter(
      ([other]) => other.startsWith(prefix) || prefix.startsWith(other),
    );
    if (collection !== "maps" || parts.length === 0) return undefined;
    return new CopyFilter(Object.fromEntries(parts));
  }

  /** True if the copy may lack an entity that exists. @param {{ collection: string, key: string }} id */
  appliesTo({ collection, key }) {
    return collection === "maps" && this.#parts.some(({ prefix }) => key.startsWith(prefix));
  }

  /** @param {FilteredRow} row */
  excludes({ key, value }) {
    return this.#parts.some(
      ({ prefix, conditions }) =>
        key.startsWith(prefix) && !matches(conditions, memberOf(value, "fields")),
    );
  }

  /**
   * True if a record has left only because the cluster has lost writes, as after a restore.
   * @param {RowState} ours
   * @param {RowState} theirs
   */
  isRolledBack({ clock: local }, { clock: remote }) {
    if (!local || !remote) return false;
    return writersAhead(local, remote).length > 0 && writersAhead(remote, local).length === 0;
  }

  /** Counts the rows that match. @param {Tables["entities"]} entities @param {string} prefix */
  async count(entities, prefix) {
    const rows = await entities.list(prefixRange("maps", prefix));
    return rows.filter((row) => !this.excludes(row)).length;
  }

  /**
   * Returns the progress of the other filters that share rows with `scope`.
   * @param {Meta} meta
   * @param {Scope} scope
   */
  async readOthers(meta, scope) {
    /** @type {OtherFilter[]} */
    const others = [];
    for (const { key, progress } of await overlappingProgress(meta, scope)) {
      const [, prefix, rights, json = "{}"] = key;
      if (json === this.json || rights === FORMER_RIGHTS) continue;
      const filter = new CopyFilter(readJson(json));
      others.push({
        ...progress,
        key,
        has: (row) => row.key.startsWith(prefix) && !filter.excludes(row),
      });
    }
    return others;
  }

  /**
   * True if a page may undo a change that another filter has stored while the page was on its way.
   * That filter would never get the change again.
   * @param {Tables} tables
   * @param {Scope} scope
   * @param {Change[]} changes
   * @param {OtherFilter[]} [before] The other filters before the request.
   */
  async isOvertaken({ entities, meta }, scope, changes, before = []) {
    const idOf = (/** @type {OtherFilter} */ { key, state }) => `${key} ${positionOf(state)}`;
    const unchanged = before.map(idOf);
    const advanced = (await this.readOthers(meta, scope)).filter(
      (other) => !unchanged.includes(idOf(other)),
    );
    for (const change of advanced.length ? changes.filter(({ value }) => value) : []) {
      const row = await entities.get(["maps", change.key]);
      if (row?.value.version === change.value?.version) continue;
      if (advanced.some(({ has }) => has(change) || (row && has(row)))) return true;
    }
    return false;
  }

  /**
   * Retires unused filters, and returns the test for a row that only other filters match.
   *
   * A row that this filter matches needs no protection. If its record has left, the row is out of
   * date, so the other filters will get that change too.
   * @param {Tables} tables
   * @param {Scope} scope
   */
  async readForeignRows({ entities, meta }, scope) {
    const all = await this.readOthers(meta, scope);
    const others = all.filter(({ storedMs = Infinity }) => Date.now() - storedMs < RETIRE_AFTER_MS);
    const hasRetired = others.length < all.length;
    for (const other of all) if (!others.includes(other)) meta.delete(other.key);
    const isForeign = (/** @type {FilteredRow} */ row) =>
      this.excludes(row) && others.some(({ has }) => has(row));
    for (const row of hasRetired ? await entities.list(prefixRange("maps", scope.prefix)) : [])
      if (this.excludes(row) && !isForeign(row)) entities.delete(["maps", row.key]);
    return isForeign;
  }
}
