// The order of values, and filters that compare fields with values. No record makes them throw.
//
// Missing = null < false < true < numbers < strings, by code point < arrays and objects, all equal.

import { isObject } from "../edits.js";
import { typeRank, valueAt } from "../rows.js";

/** @typedef {string | number | bigint | boolean | null} Scalar */
/** @typedef {"eq" | "ne" | "lt" | "lte" | "gt" | "gte"} Operator */
/** @typedef {Scalar | Partial<Record<Operator, Scalar>>} Comparison A plain value means `eq`. */
/** @typedef {{ path: string, operator: Operator, value: Scalar }} Condition */

/** @type {Record<Operator, (order: number) => boolean>} */
const OPERATORS = {
  eq: (order) => order === 0,
  ne: (order) => order !== 0,
  lt: (order) => order < 0,
  lte: (order) => order <= 0,
  gt: (order) => order > 0,
  gte: (order) => order >= 0,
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
          `where.${path} has no operator ${operator}: use eq, ne, lt, lte, gt or gte, ` +
            `or the path "${path}.${operator}" for a nested field`,
        );
      if (!isScalar(value))
        throw new TypeError(`where.${path} needs a string, a finite number, a boolean or null`);
      return /** @type {Condition} */ ({ path, operator, value });
    });
  });
}

/** Only `ne` matches values of another type. @param {Condition[]} conditions @param {unknown} record */
export function matches(conditions, record) {
  return conditions.every(({ path, operator, value }) => {
    const actual = valueAt(record, path);
    if (typeRank(actual) !== typeRank(value)) return operator === "ne";
    return OPERATORS[operator](compareValues(actual, value));
  });
}
