// JSON values, and the merge patches that change them.

import { formatJson } from "../util.js";

/** @import { Fields } from "../types.js" */

/** @param {unknown} value @returns {value is Record<string, unknown>} */
export const isObject = (value) =>
  typeof value === "object" && value !== null && !Array.isArray(value);
/** True for `{ $replace: value }`, which stores the value as a whole. @param {any} value */
const isReplacement = (value) => isObject(value) && Object.keys(value).join() === "$replace";
/** True if a patch merges it by members. @param {unknown} value @returns {value is Fields} */
export const hasMembers = (value) => isObject(value) && !isReplacement(value);
/** @param {unknown} value @returns {unknown} */
export const literal = (value) => (isReplacement(value) ? memberOf(value, "$replace") : value);
/** @param {unknown} object @param {string} name */
export const memberOf = (object, name) =>
  isObject(object) && Object.hasOwn(object, name) ? object[name] : undefined;

/**
 * Compares JSON values. A node may have changed the order of members.
 * @param {unknown} one
 * @param {unknown} other
 * @returns {boolean}
 */
export function isSame(one, other) {
  if (Object.is(one, other)) return true;
  if (Array.isArray(one) && Array.isArray(other))
    return one.length === other.length && one.every((item, index) => isSame(item, other[index]));
  if (!isObject(one) || !isObject(other)) return formatJson(one) === formatJson(other);
  return (
    Object.keys(one).every((name) => isSame(one[name], memberOf(other, name))) &&
    Object.keys(other).every((name) => Object.hasOwn(one, name) || isSame(undefined, other[name]))
  );
}

/**
 * Returns `value` after some merge patches (RFC 7396). It copies each object once, however many
 * patches change it. At the top of a map, `$replace` is a name.
 * @param {unknown} value
 * @param {Fields[]} patches
 * @returns {Fields}
 */
export function mergeAll(value, patches) {
  const fields = new Map(Object.entries(isObject(value) ? value : {}));
  /** The patches of each member since it was last replaced. @type {Map<string, Fields[]>} */
  const inner = new Map();
  for (const [name, change] of patches.flatMap(Object.entries)) {
    if (hasMembers(change)) {
      if (!inner.has(name)) inner.set(name, []);
      inner.get(name)?.push(change);
      // A new member gets its position now.
      fields.set(name, fields.get(name));
      continue;
    }
    inner.delete(name);
    if (change === null) fields.delete(name);
    else fields.set(name, literal(change));
  }
  for (const [name, changes] of inner) fields.set(name, mergeAll(fields.get(name), changes));
  return Object.fromEntries(fields);
}

/** Returns `value` after one merge patch. @param {unknown} value @param {Fields} [patch] */
export const mergeMembers = (value, patch = {}) => mergeAll(value, [patch]);

/** Returns the fields of a `put` that stores `fields` as they are. @param {object} fields @returns {Fields} */
export function literalFields(fields) {
  const entries = Object.entries(fields).map(([name, value]) => [
    name,
    isReplacement(value) ? { $replace: value } : value,
  ]);
  return Object.fromEntries(entries);
}
