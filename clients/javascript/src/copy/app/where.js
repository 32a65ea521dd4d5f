// The order of values, and filters that compare fields with values. No record makes them throw.
//
// Missing = null < false < true < numbers < strings, by code point < arrays and objects, all equal.

import { isObject } from "../merge_patch.js";
import { typeRank, valueAt } from "../rows.js";

/** @typedef {string | number | bigint | boolean | null} Scalar */
/** @typedef {"eq" | "ne" | "lt" | "lte" | "gt" | "gte" | "contains"} Operator */
/**
 * @typedef {Scalar | Partial<Record<Operator, Scalar> & { in: readonly Scalar[] }>} Comparison A plain
 *   value means `eq`.
 */
/** @typedef {{ path: string, operator: Operator | "in", value: Scalar | Scalar[] }} Condition */

/** Values of different types have no order. @param {unknown} one @param {unknown} other */
const order = (one, other) =>
  typeRank(one) === typeRank(other) ? compareValues(one, other) : Number.NaN;

/** @param {unknown} list @param {unknown} value */
const contains = (list, value) =>
  Array.isArray(list) && list.some((item) => order(item, value) === 0);

/** @type {Record<Condition["operator"], (actual: unknown, value: unknown) => boolean>} */
const OPERATORS = {
  eq: (actual, value) => order(actual, value) === 0,
  ne: (actual, value) => order(actual, value) !== 0,
  lt: (actual, value) => order(actual, value) < 0,
  lte: (actual, value) => order(actual, value) <= 0,
  gt: (actual, value) => order(actual, value) > 0,
  gte: (actual, value) => order(actual, value) >= 0,
  in: (actual, values) => contains(values, actual),
  contains,
};

/** `<` compares UTF-16, where an emoji is below U+FFFF. @param {string} one @param {string} other */
function compareStrings(one, other) {
  let index = 0;
  while (index < one.length && one.charCodeAt(index) === other.charCodeAt(index)) index++;
  return (one.codePointAt(index) ?? -1) - (other.codePointAt(index) ?? -1);
}

/** Compares as for `sort`. @param {unknown} one @param {unknown} other */
export function compareValues(one, other) {
  const byType = typeRank(one) - typeRank(other);
  if (byType || one === undefined || typeof one === "object") return byType;
  if (typeof one === "string") return compareStrings(one, String(other));
  const [left, right] = /** @type {(number | bigint | boolean)[]} */ ([one, other]);
  return left < right ? -1 : Number(left > right);
}

/** @param {unknown} value */
const isScalar = (value) =>
  value === null ||
  Number.isFinite(value) ||
  ["string", "boolean", "bigint"].includes(typeof value);

/** Throws a `TypeError` if the filter is not valid. @param {unknown} where */
export function parseWhere(where = {}) {
  if (!isObject(where)) throw new TypeError('where must be an object such as { status: "open" }');
  return Object.entries(where).flatMap(([path, given]) => {
    const hasOperators = isObject(given) && Object.keys(given).length > 0;
    return Object.entries(hasOperators ? given : { eq: given }).map(([operator, value]) => {
      if (!Object.hasOwn(OPERATORS, operator))
        throw new TypeError(
          `where.${path} has no operator ${operator}: use eq, ne, lt, lte, gt, gte, in or contains, ` +
            `or the path "${path}.${operator}" for a nested field`,
        );
      const values = operator === "in" ? value : [value];
      if (!Array.isArray(values)) throw new TypeError(`where.${path}.in needs a list`);
      if (!values.every(isScalar))
        throw new TypeError(`where.${path} needs a string, a finite number, a boolean or null`);
      return /** @type {Condition} */ ({ path, operator, value });
    });
  });
}

/** Only `ne` matches values of another type. @param {Condition[]} conditions @param {unknown} record */
export function matches(conditions, record) {
  return conditions.every(({ path, operator, value }) =>
    OPERATORS[operator](valueAt(record, path), value),
  );
}

/**
 * Returns a function that tells if a record passes a filter, as in a query.
 * @param {unknown} where
 * @returns {(record: unknown) => boolean}
 */
export function matcher(where) {
  const conditions = parseWhere(where);
  return (record) => matches(conditions, record);
}
