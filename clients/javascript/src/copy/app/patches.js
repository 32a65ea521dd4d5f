// Turns the values of an application into the fields and patches of maps.

import { isObject, isSame, memberOf } from "../edits.js";

/** @import { Fields } from "../../types.js" */

/** True for an object that a patch can change member by member. @param {unknown} value */
const isMergeable = (value) => isObject(value) && !("$replace" in value);

/**
 * Returns the merge patch that turns `before` into `after`, or nothing if they are the same.
 * @param {unknown} before
 * @param {unknown} after
 * @returns {Fields | undefined}
 */
export function diff(before, after) {
  const names = new Set([before, after].filter(isObject).flatMap(Object.keys));
  const changes = [...names].flatMap((name) => {
    const [old, value] = [memberOf(before, name), memberOf(after, name)];
    if (isSame(old, value)) return [];
    if (value === undefined) return [[name, null]];
    const members = isMergeable(value) && (!isObject(old) || isMergeable(old)) && diff(old, value);
    return [[name, members || (value === null || isObject(value) ? { $replace: value } : value)]];
  });
  return changes.length ? Object.fromEntries(changes) : undefined;
}

/**
 * Returns the fields of a `put` that stores `fields` as they are.
 * @param {object} fields
 * @returns {Fields}
 */
export function literalFields(fields) {
  const entries = Object.entries(fields).map(([name, value]) => {
    const isSpecial = isObject(value) && !isMergeable(value);
    return [name, isSpecial ? { $replace: value } : value];
  });
  return Object.fromEntries(entries);
}
