// The rows that match a query, in its order. A change costs one filter call and a binary search.

import { checkOptions } from "../../util.js";
import { orderRank, TEXT_RANK, valueAt } from "../rows.js";
import { report } from "./live.js";
import { compareValues, matches, parseWhere } from "./where.js";

/** @import { Query } from "./collection.js" */
/** @import { Row } from "./record_reader.js" */
/** @import { Condition } from "./where.js" */

/** @typedef {Row["view"]} View */
/**
 * @typedef {Pick<Query<object>, "filter" | "descending"> & { conditions: Condition[], limit: number,
 *   order?: string | ((one: View, other: View) => number), after?: View, ids?: string[] }} ParsedQuery
 *   It has no `order` for that of the ids. With `ids`, no other record can match.
 */

const OPTIONS = ["where", "filter", "order", "descending", "limit", "after"];
const collator = new Intl.Collator();

/** Throws a `TypeError` if the query is not valid. @template T @param {Query<T>} query @returns {ParsedQuery} */
export function parseQuery(query) {
  checkOptions(query, OPTIONS, "a query");
  const { where, filter, order, descending, limit = Infinity, after } = query;
  if (filter && typeof filter !== "function")
    throw new TypeError("filter must be a function: for comparisons, use where");
  if (order && typeof order !== "string" && typeof order !== "function")
    throw new TypeError("order must be one field, or a function as for sort");
  if (!(limit >= 0 && Math.floor(limit) === limit))
    throw new TypeError("limit must be a whole number, and not negative");
  if (after !== undefined && after !== null && typeof after._id !== "string")
    throw new TypeError("after must be a record, such as the last one of a page");
  const conditions = parseWhere(where);
  const id = conditions.find(({ path, operator }) => path === "_id" && /^(eq|in)$/.test(operator));
  const ids = id && [...new Set([id.value].flat().map(String))];
  const parsed = { conditions, filter, descending, limit, after: after ?? undefined, ids };
  return /** @type {ParsedQuery} */ ({ ...parsed, order: order === "_id" ? undefined : order });
}

/** Sorts texts as the language of the device does. @param {unknown} one @param {unknown} other */
function compareForPeople(one, other) {
  const [rank, otherRank] = [orderRank(one), orderRank(other)];
  if (rank !== otherRank) return rank - otherRank;
  return rank === TEXT_RANK ? collator.compare(`${one}`, `${other}`) : compareValues(one, other);
}

export class Selection {
  /** @type {Row[]} */
  rows = [];
  #hasReported = false;

  /** @param {ParsedQuery} query */
  constructor(query) {
    this.query = query;
  }

  /**
   * Applies a query to records that were already read, without its limit.
   * @template {View} D
   * @param {readonly D[]} records
   * @param {ParsedQuery} query
   */
  static of(records, query) {
    const rows = records.map((view) => /** @type {Row} */ (/** @type {unknown} */ ({ view })));
    return new Selection(query).update([], rows).map(({ view }) => /** @type {D} */ (view));
  }

  /** @param {Pick<Row, "view">} row @param {Pick<Row, "view">} otherRow */
  compare = ({ view: one }, { view: other }) => {
    const { order, descending } = this.query;
    const byOrder =
      typeof order === "function"
        ? this.#compareWith(order, one, other)
        : order && compareForPeople(valueAt(one, order), valueAt(other, order));
    return (
      (descending ? -1 : 1) * (byOrder || (one._id < other._id ? -1 : Number(one._id > other._id)))
    );
  };

  /** @param {Row} row */
  #matches = (row) => {
    const { conditions, filter, after } = this.query;
    if (!matches(conditions, row.view)) return false;
    if (after && this.compare(row, { view: after }) <= 0) return false;
    return !filter || this.#attempt(() => filter(row.view));
  };

  /**
   * Records that `order` cannot compare with themselves come last, so the others stay in order.
   * @param {(one: View, other: View) => number} order
   * @param {View} one
   * @param {View} other
   */
  #compareWith(order, one, other) {
    const [isBad, isOtherBad] = [one, other].map((record) =>
      Number.isNaN(Number(this.#attempt(() => order(record, record)))),
    );
    if (isBad || isOtherBad) return Number(isBad) - Number(isOtherBad);
    // Many functions never return 0, such as `a < b ? -1 : 1`.
    return this.#attempt(() => Math.sign(order(one, other)) - Math.sign(order(other, one))) ?? 0;
  }

  /**
   * Calls a function of the application. Anyone can store a record that makes it throw, and that
   * must not hide the other records.
   * @template V
   * @param {() => V} call
   */
  #attempt(call) {
    try {
      return call();
    } catch (error) {
      if (!this.#hasReported) report(error);
      this.#hasReported = true;
      return undefined;
    }
  }

  /** Returns all rows after a change. @param {Row[]} removed @param {Row[]} added */
  update(removed, added) {
    const stale = new Set(removed);
    const old = stale.size ? this.rows.filter((row) => !stale.has(row)) : this.rows;
    const merged = [];
    let next = 0;
    for (const row of added.filter(this.#matches).sort(this.compare)) {
      let low = next;
      for (let high = old.length; low < high;) {
        const middle = (low + high) >>> 1;
        if (this.compare(old[middle], row) < 0) low = middle + 1;
        else high = middle;
      }
      while (next < low) merged.push(old[next++]);
      merged.push(row);
    }
    this.rows = merged.concat(old.slice(next));
    return this.rows;
  }

  /** Removes the rows behind the first ones, and returns them. @param {number} count */
  truncate(count) {
    return this.rows.splice(count);
  }
}
