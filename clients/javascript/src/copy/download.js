// Brings the changes of a collection into a local copy.
//
// A position belongs to a collection, a prefix and rights, so `meta` has a progress for each.
// Each full read begins a new round. Rows get the current round, and at the end of a full read,
// those of earlier rounds are deleted. Several tabs may download at once, with any prefixes.
// If the cluster may have lost writes, a full read sets aside the rows that it would destroy.

import { prefixRange, rangeOf, rowKey } from "./database.js";
import { isSuspended } from "./queue.js";
import { rowWriter } from "./rows.js";

/** @import { Database, Table } from "./database.js" */
/** @import { GrapevineError } from "../error.js" */
/** @import { Grapevine } from "../grapevine.js" */
/** @import { Access } from "./synced_store.js" */
/** @import { Change, CopyChange } from "../types.js" */

/** @typedef {{ collection: string, prefix: string, maxEntities: number, access: Access }} Scope */
/**
 * @typedef {{ since?: string, round?: number, isComplete?: boolean, tooLargeFor?: number,
 *   mayBeLost?: boolean, wasEmpty?: boolean }} Progress
 */
/** @typedef {{ items: Change[], next: string | null, token: string }} ChangesPage */

const PAGE_SIZE = 1_000;
const TABLES = ["entities", "meta", "edits", "outcomes"];

/**
 * Gets the changes since the last time. Returns false if the collection is too large.
 * @param {Grapevine} client
 * @param {Database} database
 * @param {Scope} scope
 * @param {{ signal: AbortSignal, onChange: (changes?: CopyChange[]) => Promise<void>,
 *   upload: () => Promise<void>,
 *   loadRecovery: import("./synced_store.js").LoadRecovery }} options
 *   `upload` sends all edits that wait.
 */
export async function download(
  client,
  database,
  scope,
  { loadRecovery, signal, onChange, upload },
) {
  const { collection, prefix, maxEntities } = scope;
  /** @type {(since?: string) => Promise<ChangesPage>} */
  const request = (since) =>
    client.request("GET", "/v1/changes", {
      query: { collection, prefix, since, limit: PAGE_SIZE },
      signal,
    });
  /** @type {{ since: string, response: Promise<ChangesPage> } | undefined} */
  let prefetched;
  for (;;) {
    const progress = await database.read(["meta"], ({ meta }) => readProgress(meta, scope));
    if ((progress.tooLargeFor ?? 0) >= maxEntities) return false;
    const { since, isComplete } = progress;
    // A new prefix or new rights have no position that could show a loss.
    if (!since)
      progress.mayBeLost ??= !["valid", "none"].includes(
        await checkPosition(client, database, [scope], signal),
      );
    const setAside = progress.mayBeLost ? (await loadRecovery()).setAside : undefined;
    const response =
      prefetched && prefetched.since === since ? prefetched.response : request(since);
    prefetched = undefined;
    /** @type {ChangesPage | undefined} */
    let page;
    try {
      page = await response;
    } catch (error) {
      const { kind } = /** @type {GrapevineError} */ (error);
      // The access token does not allow this collection, so there is nothing to copy.
      if (kind === "forbidden") return true;
      if (!since || kind !== "gone") throw error;
    }
    signal.throwIfAborted();
    const result = await database.write(TABLES, async (tables) => {
      const { meta, edits } = tables;
      const [[waiting], lastEdit = "", lastSent = 0] = await Promise.all([
        edits.list({}, 1),
        meta.get("lastEdit"),
        meta.get("lastSent"),
      ]);
      // Another tab has sent edits, and has no results yet. If the page contains these edits, the
      // copy would apply them a second time.
      const next = isSuspended(waiting)
        ? (await edits.list()).find((edit) => !isSuspended(edit))
        : waiting;
      if (page?.items.length && next?.seq <= lastSent) return "upload";
      // Another tab has stored a newer page, or has cleared the copy.
      if ((await readProgress(meta, scope)).since !== since) return "retry";
      // A removed member that is long, or no text, has no name in the list.
      const isUnnamed = (/** @type {Change} */ change) =>
        change.deleted && change.value?.member === null;
      if (!page || (isComplete && page.items.some(isUnnamed))) {
        meta.put({ mayBeLost: !page }, progressKey(scope));
        return "retry";
      }
      if (page.next !== null) {
        prefetched = { since: page.token, response: request(page.token) };
        prefetched.response.catch(() => {});
      }
      return { waiting, lastEdit, ...(await storePage(tables, scope, progress, page, setAside)) };
    });
    if (result === "upload") await upload();
    if (!page || typeof result === "string") continue;
    const { fits, hasSwept, waiting, lastEdit } = result;
    // Without edits that wait, readers can take the values as they are.
    const changes = page.items.map(({ key, value, deleted }) => ({
      collection,
      key,
      current: waiting ? undefined : { value: deleted ? undefined : value, lastEdit },
    }));
    if (page.items.length || !isComplete) await onChange(hasSwept ? undefined : changes);
    if (!fits || page.next === null) return fits;
  }
}

/**
 * Asks a node about the stored positions that overlap `scopes`. Returns `valid`, `none` if there is
 * no position, or the kind of the error.
 * @param {Grapevine} client
 * @param {Database} database
 * @param {Scope[]} scopes
 * @param {AbortSignal} signal
 */
export async function checkPosition(client, database, scopes, signal) {
  let result = "none";
  for (const { collection, prefix: ours } of scopes) {
    const range = rangeOf(collection);
    const [keys, all] = await database.read(["meta"], ({ meta }) =>
      Promise.all([meta.keys(range), meta.list(range)]),
    );
    for (const [index, { since, mayBeLost }] of all.entries()) {
      const [, prefix] = /** @type {string[]} */ (keys[index]);
      if (!prefix.startsWith(ours) && !ours.startsWith(prefix)) continue;
      if (mayBeLost) return "gone";
      if (!since) continue;
      const call = { query: { collection, prefix, since, limit: 1 }, signal, withoutSession: true };
      result = await client.request("GET", "/v1/changes", call).then(
        () => "valid",
        ({ kind }) => String(kind),
      );
      if (result !== "valid") return result;
    }
  }
  return result;
}

/** @param {Scope} scope */
function progressKey({ collection, prefix, access }) {
  return access.id ? [collection, prefix, access.id] : [collection, prefix];
}

/** @param {Table} meta @param {Scope} scope @returns {Promise<Progress>} */
export async function readProgress(meta, scope) {
  return (await meta.get(progressKey(scope))) ?? {};
}

/**
 * If the collection does not fit, its rows are deleted.
 * @param {Record<string, Table>} tables
 * @param {Scope} scope
 * @param {Progress} progress
 * @param {ChangesPage} page
 * @param {typeof import("./app/set_aside.js").setAside} [setAside]
 */
async function storePage({ entities, meta, outcomes }, scope, progress, page, setAside) {
  const { collection, prefix, maxEntities, access } = scope;
  const range = prefixRange(collection, prefix);
  const round = ((await meta.get("round")) ?? 0) + (progress.since ? 0 : 1);
  meta.put(round, "round");
  const firstRound = progress.round ?? round;
  const isOld = (/** @type {{ round?: number }} */ row) => (row.round ?? 0) < firstRound;
  const wasEmpty = progress.since ? progress.wasEmpty : !(await entities.keys(range, 1)).length;
  if (setAside) {
    const comparisons = page.items.map(async (change) => {
      const row = await entities.get([collection, rowKey(change)]);
      if (row && isOld(row)) setAside(outcomes, row, change.deleted ? undefined : change.value);
    });
    await Promise.all(comparisons);
  }
  const putRow = await rowWriter({ entities, meta });
  for (const change of page.items) {
    const key = rowKey(change);
    if (change.deleted) entities.delete([collection, key]);
    else putRow({ collection, key, value: change.value, round });
  }
  const isComplete = progress.isComplete || page.next === null;
  const hasSwept = isComplete && !progress.isComplete && !wasEmpty;
  for (const row of hasSwept ? await entities.list(range) : []) {
    if (!isOld(row) || !access.allows(collection, row.key)) continue;
    setAside?.(outcomes, row);
    entities.delete([collection, row.key]);
  }
  if (maxEntities === Infinity || (await entities.count(range)) <= maxEntities) {
    const fullRead = !isComplete && { wasEmpty, mayBeLost: progress.mayBeLost };
    meta.put({ since: page.token, round: firstRound, isComplete, ...fullRead }, progressKey(scope));
    return { fits: true, hasSwept };
  }
  entities.clear(range);
  // The positions of other prefixes count on these rows.
  for (const key of await meta.keys(rangeOf(collection)))
    if ((await meta.get(key)).since) meta.delete(key);
  meta.put({ tooLargeFor: maxEntities }, progressKey(scope));
  return { fits: false, hasSwept: true };
}
