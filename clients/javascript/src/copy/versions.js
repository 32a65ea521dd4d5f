// Says which version of each field a person has seen.
//
// For example, Ann's text waits with version 1, while version 2 arrives with Bob's text and title.
// Her screen shows her own text, and his title. So her next text must have version 1, or it would
// erase his. A value lists such exceptions from its `version` in `versions`.

import { hasMembers } from "./merge_patch.js";

/** @import { Fields, PendingEdit, ReadValue } from "../types.js" */

/** @param {string[]} path @param {string[]} start */
const startsWith = (path, start) => start.every((name, index) => name === path[index]);
/** @param {string[]} one @param {string[]} other */
const overlaps = (one, other) => startsWith(one, other) || startsWith(other, one);

/** Returns the paths at which `patch` writes. @param {Fields} patch @returns {string[][]} */
function pathsOf(patch) {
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
  const { hiding = [], combined = [] } = read.versions ?? {};
  return ([...hiding, ...combined].find((other) => overlaps(path, other.path)) ?? read).version;
}

/**
 * Returns `read` after values that have `version` were put in front of those at `paths`.
 * @template {ReadValue} R
 * @param {R} read
 * @param {string[][]} paths
 * @param {string | undefined} version
 * @param {number} [order] It is lower for an older version.
 * @returns {R}
 */
export function withHiding(read, paths, version, order = Number.MAX_SAFE_INTEGER) {
  const { hiding = [], combined } = read.versions ?? {};
  const added = paths
    .filter((path) => !hiding.some((other) => startsWith(path, other.path) && other.order <= order))
    .map((path) => ({ path, version, order }));
  if (added.length === 0) return read;
  const all = [...hiding, ...added].sort((one, other) => one.order - other.order);
  return { ...read, versions: { hiding: all, combined } };
}

/**
 * Returns `read` with the paths at which a pending edit may hide a newer value.
 * @template {ReadValue} R
 * @param {R} read
 * @param {PendingEdit} edit
 */
export function withPending(read, { patch = {}, version, seq, firstSeq = seq }) {
  const stored = { version: read.version, versions: { combined: read.versions?.combined } };
  const paths = pathsOf(patch).filter((path) => versionAt(stored, path) !== version);
  return withHiding(read, paths, version, firstSeq);
}

/**
 * Returns `read` after the value at `path` was taken from another version of the record.
 * @template {ReadValue} R
 * @param {R} read
 * @param {string[]} path
 * @param {string | undefined} version
 * @returns {R}
 */
export function withCombined(read, path, version) {
  const { hiding = [], combined = [] } = read.versions ?? {};
  const isOutside = (/** @type {{ path: string[] }} */ other) => !startsWith(other.path, path);
  const versions = {
    hiding: hiding.filter(isOutside),
    combined: [{ path, version }, ...combined.filter(isOutside)],
  };
  return { ...read, versions };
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
  for (const [name, change] of read.versions ? Object.entries(patch) : []) {
    const inner = [...path, name];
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
