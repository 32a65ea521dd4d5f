// Brings the changes of a collection into a local copy. Several tabs may download at once.

import { throwIfAborted } from "../../platform.js";
import { indexRange } from "../database.js";
import {
  deferredKeys,
  inheritProgress,
  progressKey,
  readProgress,
  storePage,
} from "../progress.js";
import { requestDeferred } from "./deferred.js";
import { deletedBases, dropLostAsDeleted, editedAndDeleted, setAsideDeleted } from "./deleted.js";
import { continuePosition } from "./new_rights.js";
import { requestPage } from "./page_request.js";
import { readRecent } from "./results.js";
import { setAside, setAsideDeletions, takeUndoneDeletions } from "./set_aside.js";

/** @import { ChangesPage } from "../../api.js" */
/** @import { Database } from "../database.js" */
/** @import { GrapevineError } from "../../error.js" */
/** @import { Grapevine } from "../../grapevine.js" */
/** @import { Progress, Scope } from "../progress.js" */
/** @import { Change, CopyChange } from "../../types.js" */

/** @typedef {{ since?: string, awaited?: string, prefix?: string, list_left?: boolean }} Cursor */

const PAGE_SIZE = 1_000;
/** With this many deferred records, pages have all their values again. */
const MAX_DEFERRED = 10_000;
/** A tab with another filter can make a download repeat this many requests. */
const MAX_OVERTAKEN_PAGES = 3;
const TABLES = ["entities", "meta", "edits", "counts", "setAside"];

/**
 * Gets the changes since the last time. Returns false if the collection is too large, or is denied.
 * @param {Grapevine} client
 * @param {Database} database
 * @param {Scope} scope
 * @param {{ signal: AbortSignal, onChange: (changes?: CopyChange[]) => Promise<void>,
 *   upload: () => Promise<void>, repeat: () => Promise<boolean> }} options `upload` sends all
 *   edits that wait. `repeat` sends the merged ones again, and returns true if there are any.
 * @returns {Promise<boolean>}
 */
export async function download(client, database, scope, options) {
  if (!scope.admits)
    await continuePosition(database, scope, (part) => download(client, database, part, options));
  const { signal, onChange, upload, repeat } = options;
  const { collection, prefix, filter, admits } = scope;
  const query = { collection, prefix, where_by_prefix: filter?.json, shares: admits && true };
  let mayDefer = true;
  /** @type {(cursor: Cursor) => Promise<ChangesPage>} */
  const request = (cursor) =>
    requestPage(
      client,
      scope,
      {
        query: { ...query, ...cursor, allow_behind: true, limit: PAGE_SIZE },
        signal,
      },
      mayDefer,
    );
  /** @type {{ since: string, response: Promise<ChangesPage> } | undefined} */
  let prefetched;
  let hasRepeated = false;
  let overtakenPages = 0;
  /** @type {import("../app/copy_filter.js").OtherFilter[] | undefined} */
  let otherFilters;
  for (;;) {
    const progress = await database.read(["meta"], ({ meta }) => inheritProgress(meta, scope));
    const { isComplete, detour, overflow, awaited } = progress;
    const since = positionOf(progress);
    mayDefer = deferredKeys(progress).length < MAX_DEFERRED;
    const keepLost = progress.mayBeLost ? setAside : undefined;
    // A record that has left must not look like a lost one.
    const recovery = filter && keepLost && { list_left: true };
    // A prefix without keys takes a reading to its end at no cost.
    const cursor = {
      since,
      awaited,
      ...recovery,
      ...(overflow?.skipsRest && { prefix: `${prefix}\uffff` }),
    };
    if (filter && !prefetched)
      otherFilters = await database.read(["meta"], ({ meta }) => filter.readOthers(meta, scope));
    const response =
      prefetched && prefetched.since === since ? prefetched.response : request(cursor);
    prefetched = undefined;
    /** @type {ChangesPage | undefined} */
    let page;
    try {
      page = await response;
    } catch (error) {
      const { kind } = /** @type {GrapevineError} */ (error);
      // The access token does not allow this collection, so there is nothing to copy.
      if (kind === "forbidden") return true;
      if (!(since || awaited) || kind !== "gone") throw error;
    }
    throwIfAborted(signal);
    // The missing writes may be edits of this copy.
    if (page?.awaited && !(detour && page.awaited === awaited) && !hasRepeated) {
      hasRepeated = true;
      if (await repeat()) continue;
    }
    const result = await database.write(TABLES, async (tables) => {
      const { meta, edits } = tables;
      const [[waiting], [sent]] = await Promise.all([
        edits.keys({}, 1),
        edits.keys(indexRange("state", "sent"), 1),
      ]);
      // Another tab has sent edits, and has no results yet. If the page contains these edits, the
      // copy would apply them a second time.
      if (page?.items.length && sent) return "upload";
      // Another tab has stored a newer page, or has cleared the copy.
      if (positionOf(await readProgress(meta, scope)) !== since) return "retry";
      if (page && admits && !(await admits(tables, page, progress))) return "stop";
      const other = page ? progressWithoutRows(progress, page) : { mayBeLost: !overflow };
      if (!page || other) {
        meta.put(other, progressKey(scope));
        if (!page) {
          meta.put(1, "countCursor");
          // These records were created again before the loss.
          if (!keepLost) await takeUndoneDeletions(tables, scope);
          return "upload";
        }
        return other?.overflow && !page.next && !overflow?.skipsRest ? "too large" : "retry";
      }
      const isOvertaken = await filter?.isOvertaken(tables, scope, page.items, otherFilters);
      if (isOvertaken && overtakenPages++ < MAX_OVERTAKEN_PAGES) return "retry";
      if (page.next !== null) {
        const response = request({ since: page.token, awaited: page.awaited, ...recovery });
        response.catch(() => {});
        prefetched = { since: page.token, response };
      }
      const stored = await storePage(tables, scope, progress, page, keepLost);
      if (collection === "maps") await keepDeleted(tables, page, stored.deletedRows);
      if (keepLost) await dropLostAsDeleted(tables.setAside);
      if (keepLost && !(await readProgress(meta, scope)).mayBeLost)
        await setAsideDeletions(tables, scope);
      return { waiting, ...stored };
    });
    if (result === "too large" || result === "stop") return false;
    if (result === "upload") await upload();
    if (!page || typeof result === "string") continue;
    const { fits, values, deferred = [], tooLarge, waiting } = result;
    // Without edits that wait, readers can take the values as they are.
    const changes = values?.flatMap((value, index) => {
      const { key } = page.items[index];
      const current = waiting || filter?.excludes({ key, value }) ? undefined : { value };
      return value === null ? [] : { collection, key, current };
    });
    const hasNewState =
      awaited !== page.awaited ||
      deferred.length !== deferredKeys(progress).length ||
      tooLarge?.size !== progress.tooLarge?.length;
    if (changes?.length !== 0 || !isComplete || hasNewState) await onChange(changes);
    if (fits === false) return false;
    if (!fits || page.next !== null) continue;
    const readable = deferred.filter((key) => !tooLarge?.has(key));
    if (!readable.length) return true;
    const extra = await requestDeferred(client, { query, signal }, page, readable);
    if (!extra) return true;
    prefetched = { since: page.token, response: Promise.resolve(extra) };
  }
}

/**
 * Sets aside the maps that a page has deleted under our edits. One that exists again shows these
 * edits, so it is no longer set aside.
 * @param {Record<string, import("../database.js").Table>} tables
 * @param {ChangesPage} page
 * @param {Parameters<typeof editedAndDeleted>[1]} deletedRows
 */
async function keepDeleted({ entities, edits, meta, setAside }, page, deletedRows = []) {
  const recent = deletedRows.length ? await readRecent(meta) : [];
  const records = await editedAndDeleted(edits, deletedRows, recent);
  for (const { change, value } of await deletedBases(entities, edits, deletedRows, recent))
    if (!records.has(change.key)) records.set(change.key, value.fields);
  // A node that is behind may only lack the deletion.
  if (!page.awaited && (await setAside.lastKey()))
    for (const { key, value } of page.items) if (value) records.set(key, undefined);
  await setAsideDeleted(setAside, records);
}

/** @param {Progress} progress */
const positionOf = (progress) => (progress.overflow ?? progress.detour ?? progress).since;

/**
 * Returns the next progress if the rows of `page` must not be stored.
 * @param {Progress} progress
 * @param {ChangesPage} page
 * @returns {Progress | undefined}
 */
function progressWithoutRows({ overflow, detour, ...progress }, { items, next, token, awaited }) {
  if (overflow) {
    const excess = overflow.excess - items.filter(({ deleted, left }) => deleted || left).length;
    const skipsRest = overflow.skipsRest && next !== null;
    if (excess <= 0) return { mayBeLost: false };
    return { overflow: { ...overflow, since: token, excess, skipsRest } };
  }
  if (awaited) return undefined;
  // These records may have left before `since`, so no change would name them.
  if (progress.hasDoubtfulRows) return { awaited: token, mayBeLost: progress.mayBeLost };
  // The missing writes have arrived. The next node must also have those of the detour.
  if (detour) return { ...progress, awaited: token };
  // A removed member that is long, or no text, has no name in the list.
  const isUnnamed = (/** @type {Change} */ { deleted, value }) => deleted && value?.member === null;
  return progress.isComplete && items.some(isUnnamed) ? { awaited: token } : undefined;
}
