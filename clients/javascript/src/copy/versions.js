// Says which version of each field a person has seen.
//
// For example, Ann's text waits with version 1, while version 2 arrives with Bob's text and title.
// Her screen shows her own text, and his title. So her next text must have version 1, or it would
// erase his. A value lists such exceptions from its `version` in `versions`.

import { hasMembers, isObject, literal, memberOf } from "./merge_patch.js";

/** @import { Fields, PendingEdit, ReadValue } from "../types.js" */

/** @param {string[]} path @param {string[]} start */
const startsWith = (path, start) => start.every((name, index) => name === path[index]);
/** @param {string[]} one @param {string[]} other */
export const overlaps = (one, other) => startsWith(one, other) || startsWith(other, one);

/** @param {string[]} path */
export const pathKey = (path) => JSON.stringify(path);
/** Returns the keys of `path` and of the objects around it. @param {string[]} path */
export const prefixKeys = (path) => path.map((_, end) => pathKey(path.slice(0, end + 1)));

/** Returns the paths at which `patch` writes. @param {Fields} patch @returns {string[][]} */
export function pathsOf(patch) {
  return Object.entries(patch).flatMap(([name, change]) => {
    const inner = hasMembers(change) ? pathsOf(change) : [];
    return inner.length ? inner.map((path) => [name, ...path]) : [[name]];
  });
}

/**
 * Returns the version for a write that replaces all at `path`. If values are hidden there, it is
 * the oldest version that hides one, because that version covers none of them.
 * @param {ReadValue} read
 * @param {string[]} path
 */
export function versionAt(read, path) {
  const { hiding = [] } = read.versions ?? {};
  return (hiding.find((other) => overlaps(path, other.path)) ?? read).version;
}

/**
 * Returns `read` with the paths at which pending edits may hide a newer value.
 * @template {ReadValue} R
 * @param {R} read
 * @param {PendingEdit[]} edits
 * @returns {R}
 */
export function withPending(read, edits) {
  const { hiding = [] } = read.versions ?? {};
  const all = [...hiding];
  // The list is sorted, so each path gets its lowest order.
  const orders = new Map(
    hiding.map(({ path, order }) => /** @type {const} */ ([pathKey(path), order])).reverse(),
  );
  for (const { patch = {}, version, seq, firstSeq = seq } of edits) {
    if (version === read.version) continue;
    // A lower order means an older version. An edit that is not stored yet has no `seq`.
    const order = firstSeq ?? Number.MAX_SAFE_INTEGER;
    for (const path of pathsOf(patch)) {
      if (prefixKeys(path).some((key) => (orders.get(key) ?? Infinity) <= order)) continue;
      all.push({ path, version, order });
      orders.set(pathKey(path), order);
    }
  }
  if (all.length === hiding.length) return read;
  all.sort((one, other) => one.order - other.order);
  return { ...read, versions: { ...read.versions, hiding: all } };
}

/**
 * Returns the replacement of an object as changes of its members, if these have different versions.
 * No single version is right then. The current one covers a value behind the pending member. The
 * older one can cover the value of another member, which has become a conflict since.
 * @param {unknown} change
 * @param {ReadValue} read
 * @param {string[]} path
 */
function asMembers(change, read, path) {
  const hiding = read.versions?.hiding?.filter((other) => overlaps(path, other.path)) ?? [];
  if (hiding.length === 0 || hiding.some((other) => startsWith(path, other.path))) return undefined;
  const [old, object] = [path.reduce(memberOf, read.fields), literal(change)];
  if (hasMembers(change) || !isObject(old) || !isObject(object)) return undefined;
  const removals = Object.fromEntries(Object.keys(old).map((name) => [name, null]));
  const values = Object.entries(object).map(([name, value]) => [
    name,
    value === null || isObject(value) ? { $replace: value } : value,
  ]);
  const members = { ...removals, ...Object.fromEntries(values) };
  return values.length > 0 && hasMembers(members) ? members : undefined;
}

/**
 * Returns the parts of `patch` by their versions. It splits objects down to `depth`.
 * @param {Fields} patch
 * @param {ReadValue} read
 * @param {number} depth
 * @param {string[]} path
 * @returns {[version: string | undefined, patch: Fields][]}
 */
export function splitByVersion(patch, read, depth, path = []) {
  /** @type {Map<string | undefined, [string, unknown][]>} */
  const parts = new Map();
  for (const [name, given] of read.versions ? Object.entries(patch) : []) {
    const inner = [...path, name];
    const change = (inner.length < depth && asMembers(given, read, inner)) || given;
    /** @type {[string | undefined, unknown][]} */
    const changes =
      inner.length < depth && hasMembers(change)
        ? splitByVersion(change, read, depth, inner)
        : [[versionAt(read, inner), change]];
    for (const [seen, part] of changes)
      parts
        .set(seen, parts.get(seen) ?? [])
        .get(seen)
        ?.push([name, part]);
  }
  if (parts.size === 0) return [[versionAt(read, path), patch]];
  return [...parts].map(([seen, members]) => [seen, Object.fromEntries(members)]);
}
