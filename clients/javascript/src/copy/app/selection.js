// The rows that match a query, in its order. A change costs one filter call and a binary search.

import { valueAt } from "../rows.js";
import { report } from "./live.js";
import { compareValues, matches, parseWhere } from "./where.js";

/** @import { Query, Stored } from "./collection.js" */
/** @import { Row } from "./record_cache.js" */
/** @import { Condition } from "./where.js" */

const collator = new Intl.Collator();

/** Sorts texts as the language of the device does. @param {unknown} one @param {unknown} other */
function compareForPeople(one, other) {
  const areTexts = typeof one === "string" && typeof other === "string";
  return areTexts ? collator.compare(one, other) : compareValues(one, other);
}

/** @template T */
export class Selection {
  /** @type {Row[]} */
  #rows = [];
  #matches;
  #compare;
  #limit;
  #hasReported = false;

  /** @param {Query<T>} query @param {Condition[]} conditions Those of `query.where`. */
  constructor({ filter, order, descending, limit }, conditions) {
    const record = (/** @type {Row} */ row) => /** @type {Stored<T>} */ (row.view);
    /** @type {(one: Stored<T>, other: Stored<T>) => number} */
    const compare =
      typeof order === "function"
        ? (one, other) => this.#compareWith(order, one, other)
        : (one, other) =>
            order ? compareForPeople(valueAt(one, order), valueAt(other, order)) : 0;
    const sign = descending ? -1 : 1;
    this.#matches = (/** @type {Row} */ row) =>
      matches(conditions, row.view) && (!filter || this.#attempt(() => filter(record(row))));
    this.#compare = (/** @type {Row} */ one, /** @type {Row} */ other) =>
      sign * (compare(record(one), record(other)) || (one.key < other.key ? -1 : 1));
    this.#limit = limit;
  }

  /**
   * Applies a query to records that were already read.
   * @template R
   * @template {Stored<R>} D
   * @param {readonly D[]} records
   * @param {Query<R>} query
   */
  static of(records, query) {
    const rows = /** @type {any[]} */ (records.map((view) => ({ key: view._id, view })));
    return new Selection(query, parseWhere(query.where))
      .update([], rows)
      .map(({ view }) => /** @type {D} */ (view));
  }

  /**
   * Records that `order` cannot compare with themselves come last, so the others stay in order.
   * @param {(one: Stored<T>, other: Stored<T>) => number} order
   * @param {Stored<T>} one
   * @param {Stored<T>} other
   */
  #compareWith(order, one, other) {
    const [isBad, isOtherBad] = [one, other].map((record) =>
      Number.isNaN(Number(this.#attempt(() => order(record, record)))),
    );
    if (isBad || isOtherBad) return Number(isBad) - Number(isOtherBad);
    return this.#attempt(() => order(one, other)) ?? 0;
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

  /** Returns the first rows after a change. @param {Row[]} removed @param {Row[]} added */
  update(removed, added) {
    const stale = new Set(removed);
    const old = stale.size ? this.#rows.filter((row) => !stale.has(row)) : this.#rows;
    const merged = [];
    let next = 0;
    for (const row of added.filter(this.#matches).sort(this.#compare)) {
      let low = next;
      for (let high = old.length; low < high; ) {
        const middle = (low + high) >>> 1;
        if (this.#compare(old[middle], row) < 0) low = middle + 1;
        else high = middle;
      }
      while (next < low) merged.push(old[next++]);
      merged.push(row);
    }
    this.#rows = merged.concat(old.slice(next));
    return this.#rows.slice(0, this.#limit);
  }
}
