// Brings the changes of a collection into a local copy.
//
// A position belongs to a collection and a prefix, so `meta` has a progress for each such pair.
// Each full read begins a new round. Rows get the current round, and at the end of a full read,
// those of earlier rounds are deleted. Several tabs may download at once, with any prefixes.

import { begin, committed, prefixRange, resultOf, rowKey } from "./database.js";

/** @import { GrapevineError } from "./error.js" */
/** @import { Grapevine } from "./grapevine.js" */
/** @import { Change } from "./types.js" */

/**
 * @typedef {{ collection: string, prefix: string, maxEntities: number }} Scope
 * @typedef {{ since?: string, round?: number, isComplete?: boolean, tooLargeFor?: number }} Progress
 */

const PAGE_SIZE = 1_000;

/**
 * Gets the changes since the last time. Returns false if the collection is too large.
 * @param {Grapevine} client
 * @param {IDBDatabase} database
 * @param {Scope} scope
 * @param {{ signal: AbortSignal, onChange: () => Promise<void>,
 *   upload: () => Promise<void> }} options `upload` sends all edits that wait.
 */
export async function download(client, database, scope, { signal, onChange, upload }) {
  const { collection, prefix, maxEntities } = scope;
  for (;;) {
    const progress = await readProgress(begin(database, "readonly", "meta").meta, scope);
    if ((progress.tooLargeFor ?? 0) >= maxEntities) return false;
    const { since, isComplete } = progress;
    let page;
    try {
      const query = { collection, prefix, since, limit: PAGE_SIZE };
      page = await client.request("GET", "/v1/changes", { query, signal });
    } catch (error) {
      const { kind } = /** @type {GrapevineError} */ (error);
      // The access token does not allow this collection, so there is nothing to copy.
      if (kind === "forbidden") return true;
      if (!since || kind !== "gone") throw error;
    }
    signal.throwIfAborted();
    const { entities, meta, edits } = begin(database, "readwrite", "entities", "meta", "edits");
    // Another tab has sent edits, and has no results yet. If the page contains these edits, the copy
    // would apply them a second time.
    if (page?.items.length && (await resultOf(edits.getAll(null, 1)))[0]?.isSent) {
      await upload();
      continue;
    }
    // Another tab has stored a newer page, or has cleared the copy.
    if ((await readProgress(meta, scope)).since !== since) continue;
    // A removed member that is long, or no text, has no name in the list.
    const isUnnamed = (/** @type {Change} */ change) =>
      change.deleted && change.value?.member === null;
    if (!page || (isComplete && page.items.some(isUnnamed))) {
      meta.delete([collection, prefix]);
      continue;
    }
    const fits = await storePage({ entities, meta }, scope, progress, page);
    await committed(meta);
    if (page.items.length || !isComplete) await onChange();
    if (!fits || page.next === null) return fits;
  }
}

/**
 * @param {IDBObjectStore} meta
 * @param {Pick<Scope, "collection" | "prefix">} scope
 * @returns {Promise<Progress>}
 */
export async function readProgress(meta, { collection, prefix }) {
  return (await resultOf(meta.get([collection, prefix]))) ?? {};
}

/**
 * Returns false if the collection is too large. Its rows are deleted then.
 * @param {Record<string, IDBObjectStore>} stores
 * @param {Scope} scope
 * @param {Progress} progress
 * @param {{ items: Change[], next: string | null, token: string }} page
 */
async function storePage({ entities, meta }, { collection, prefix, maxEntities }, progress, page) {
  const range = prefixRange(collection, prefix);
  const round = ((await resultOf(meta.get("round"))) ?? 0) + (progress.since ? 0 : 1);
  meta.put(round, "round");
  for (const change of page.items) {
    const key = rowKey(change);
    if (change.deleted) entities.delete([collection, key]);
    else entities.put({ collection, key, value: change.value, round });
  }
  const firstRound = progress.round ?? round;
  const isComplete = progress.isComplete || page.next === null;
  if (isComplete && !progress.isComplete)
    for (const row of await resultOf(entities.getAll(range)))
      if ((row.round ?? 0) < firstRound) entities.delete([collection, row.key]);
  if (maxEntities === Infinity || (await resultOf(entities.count(range))) <= maxEntities) {
    meta.put({ since: page.token, round: firstRound, isComplete }, [collection, prefix]);
    return true;
  }
  entities.delete(range);
  // The positions of other prefixes count on these rows.
  for (const key of await resultOf(meta.getAllKeys(prefixRange(collection, ""))))
    if ((await resultOf(meta.get(key))).since) meta.delete(key);
  meta.put({ tooLargeFor: maxEntities }, [collection, prefix]);
  return false;
}
