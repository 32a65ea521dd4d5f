// The rows that match a query, in its order. A change costs one filter call and a binary search.

/** @import { Query, Stored } from "./collection.js" */
/** @import { Row } from "./record_cache.js" */

/** Orders values of one type by `<`. Missing values come first. @param {any} one @param {any} other */
function compareValues(one, other) {
  const [type, otherType] = [one, other].map((value) =>
    value === undefined || value === null
      ? ""
      : typeof value === "bigint"
        ? "number"
        : typeof value,
  );
  if (type !== otherType) return type < otherType ? -1 : 1;
  return one < other ? -1 : one > other ? 1 : 0;
}

/** @template T */
export class Selection {
  /** @type {Row[]} */
  #rows = [];
  #matches;
  #compare;
  #limit;

  /** @param {Query<T>} query */
  constructor({ filter, order, descending, limit }) {
    const record = (/** @type {Row} */ row) => /** @type {Stored<T>} */ (row.view);
    /** @type {(one: Stored<T>, other: Stored<T>) => number} */
    const compare =
      typeof order === "function"
        ? order
        : (one, other) => (order ? compareValues(one[order], other[order]) : 0);
    const sign = descending ? -1 : 1;
    this.#matches = (/** @type {Row} */ row) => !filter || filter(record(row));
    this.#compare = (/** @type {Row} */ one, /** @type {Row} */ other) =>
      sign * (compare(record(one), record(other)) || (one.key < other.key ? -1 : 1));
    this.#limit = limit;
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
