// Says which version of each field a person has seen.
//
// For example, Ann's text waits with version 1, while version 2 arrives with Bob's text and title.
// Her screen shows her own text, and his title. So her next text must have version 1, or it would
// erase his. A value has `versions` for such fields, in the shape of a patch.

import { hasMembers, memberOf } from "./merge_patch.js";

/** @import { Fields, ReadValue } from "../types.js" */

/**
 * Returns `versions` after the fields in `patch` were covered by values that have `version`.
 * @param {unknown} versions
 * @param {Fields} patch
 * @returns {Fields}
 */
export function withVersion(versions, patch, version = "") {
  const changes = Object.entries(patch).map(([name, change]) => {
    const first = memberOf(versions, name);
    if (!hasMembers(change)) return [name, version];
    return [name, typeof first === "string" ? first : withVersion(first, change, version)];
  });
  return { ...Object(versions), ...Object.fromEntries(changes) };
}

/**
 * Returns the version for a write that replaces all that `versions` describes.
 * @param {{ version?: string, versions?: unknown }} read
 * @returns {string | undefined}
 */
export function wholeVersion({ version, versions }) {
  if (typeof versions === "string") return versions || undefined;
  const inner = Object.values(versions ?? {}).map((versions) =>
    wholeVersion({ version, versions }),
  );
  return [...inner.filter((other) => other !== version), version][0];
}

/**
 * Returns the parts of `patch` by their versions. It splits objects down to `depth`.
 * @param {Fields} patch
 * @param {ReadValue} read
 * @param {number} depth
 * @returns {[version: string | undefined, patch: Fields][]}
 */
export function splitByVersion(patch, { version, versions }, depth) {
  /** @type {Map<string | undefined, [string, unknown][]>} */
  const parts = new Map();
  for (const [name, change] of versions ? Object.entries(patch) : []) {
    const inner = memberOf(versions, name);
    /** @type {[string | undefined, unknown][]} */
    const changes =
      depth > 1 && hasMembers(change) && hasMembers(inner)
        ? splitByVersion(change, { version, versions: inner }, depth - 1)
        : [[wholeVersion({ version, versions: inner }), change]];
    for (const [seen, part] of changes)
      parts
        .set(seen, parts.get(seen) ?? [])
        .get(seen)
        ?.push([name, part]);
  }
  if (parts.size === 0) return [[version, patch]];
  return [...parts].map(([seen, members]) => [seen, Object.fromEntries(members)]);
}
