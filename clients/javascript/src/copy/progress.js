// The stored progress of the download of each scope. `docs/design/local-copy.md` explains the states.

import { rangeOf } from "./database.js";

/** @import { Clock } from "./clocks.js" */
/** @import { Meta } from "./database.js" */
/** @import { Scope } from "./scopes.js" */

/**
 * @typedef {object} Omitted The keys whose values the pages have left out.
 * @property {string[]} deferred The line was too bad for these.
 * @property {string[]} oversized No node can send these.
 */
/**
 * @typedef {object} Resumable
 * @property {string} [awaited] Further positions whose writes the rows contain.
 * @property {boolean} [mayBeLost] The cluster may have lost writes, so the full read sets rows aside.
 */
/** @typedef {Resumable & { name: "start" }} Start */
/** @typedef {Resumable & Omitted & { name: "reading", since: string, round: number, wasEmpty: boolean }} Reading */
/** @typedef {Resumable & Omitted & { name: "current", since: string, round: number }} Current */
/**
 * @typedef {Omitted & { name: "behind", base: Start | Reading | Current, since: string,
 *   awaited: string, isComplete: boolean, hasDoubtfulRows: boolean }} Behind
 */
/**
 * @typedef {{ name: "tooLarge", since: string, limit: number, excess: number, skipsRest: boolean }} TooLarge
 *   The scope starts again after `excess` deletions. An unfinished full read would list all other
 *   records before those, so with `skipsRest` it asks for its pages under a prefix that no key has.
 */
/** @typedef {Start | Reading | Current | Behind | TooLarge} State */
/**
 * @typedef {object} Progress
 * @property {State} state
 * @property {Deletion[]} [deletions] The rows that were deleted last.
 * @property {string[]} [prefixes] Those that the rights allowed: see `sync/new_rights.js`.
 * @property {number} [storedMs] The time of the last page with rows.
 */
/** @typedef {[key: string, clock: Clock | undefined]} Deletion */

/** A node takes this many awaited positions. */
const MAX_AWAITED = 8;

/** @param {State} [state] */
export const positionOf = (state) => (state && "since" in state ? state.since : undefined);

/** @param {State} [state] */
export const awaitedOf = (state) => (state?.name === "tooLarge" ? undefined : state?.awaited);

/** True if the copy has had all records. @param {State} [state] */
export const isComplete = (state) =>
  state?.name === "behind" ? state.isComplete : state?.name === "current";

/** @param {State} state @returns {boolean} */
export const mayBeLost = (state) =>
  state.name === "behind" ? mayBeLost(state.base) : state.name !== "tooLarge" && !!state.mayBeLost;

/** @param {State} [state] @returns {Omitted} */
export function omittedOf(state) {
  const { deferred = [], oversized = [] } = state && "deferred" in state ? state : {};
  return { deferred, oversized };
}

/** @param {Scope} scope */
export function progressKey({ collection, prefix, access, filter }) {
  if (filter) return [collection, prefix, access.id, filter.json];
  return access.id ? [collection, prefix, access.id] : [collection, prefix];
}

/** @param {Meta} meta @param {Scope} scope */
export async function readProgress(meta, scope) {
  const progress = await meta.get(progressKey(scope));
  // With a higher limit, the scope may fit.
  const isOutdated =
    progress?.state.name === "tooLarge" && progress.state.limit < scope.maxEntities;
  return isOutdated ? undefined : progress;
}

/** Returns all progress that shares rows with `scope`. @param {Meta} meta @param {Pick<Scope, "collection" | "prefix">} scope */
export async function overlappingProgress(meta, { collection, prefix }) {
  const keys = (await meta.keys(rangeOf(collection))).filter(
    ([, other]) => other.startsWith(prefix) || prefix.startsWith(other),
  );
  const all = await Promise.all(keys.map((key) => meta.get(key)));
  return all.flatMap((progress, index) => (progress ? { key: keys[index], progress } : []));
}

/**
 * Returns the progress of a scope without a stored one. It has no position that could show missing
 * writes, so it awaits the positions with which its rows came.
 * @param {Meta} meta
 * @param {Scope} scope
 * @returns {Promise<Progress>}
 */
export async function firstProgress(meta, scope) {
  const others = (await overlappingProgress(meta, scope)).map(({ progress }) => progress);
  const positions = others
    .filter(({ state }) => state.name !== "tooLarge")
    .flatMap(({ state }) => [state.name === "behind" && positionOf(state.base), positionOf(state)])
    .filter(Boolean);
  const awaited = positions.slice(0, MAX_AWAITED).join() || undefined;
  return {
    state: { name: "start", awaited, mayBeLost: others.some(({ state }) => mayBeLost(state)) },
    deletions: others
      .flatMap(({ deletions = [] }) => deletions)
      .filter(([key, clock]) => !clock?.hasLeft && scope.access.allows(scope.collection, key)),
  };
}
