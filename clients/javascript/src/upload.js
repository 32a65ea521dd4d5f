// Sends the edits of a local copy, and stores their results.
//
// After a reload or a lost session, the copy may reach a node that lacks its last merged edits. So
// `meta` retains them under "recent", and the copy sends them again when a node needs them.

import { begin, committed, resultOf, rowKey } from "./database.js";
import { applyEdit, isMerged, lostFields } from "./edits.js";
import { formatJson } from "./util.js";

/** @import { GrapevineError } from "./error.js" */
/** @import { Grapevine } from "./grapevine.js" */
/** @import { Edit, PendingEdit } from "./types.js" */

/** A request takes this many edits, and about this many characters. */
const MAX_EDITS = 500;
const MAX_EDITS_CHARS = 2_000_000;
/** Merged edits are retained for this time, up to this number and about this many characters. */
const MAX_RECENT_MS = 86_400_000;
const MAX_RECENT = 500;
const MAX_RECENT_CHARS = 250_000;
/** Maximum number of outcomes of merged edits that are retained until somebody has read them. */
const MAX_MERGED_OUTCOMES = 200;

/** @param {Edit} edit */
const entityOf = (edit) => `${edit.collection} ${rowKey(edit)}`;

/** Takes edits from the queue. An edit that is not applied moves to the outcomes. */
export class Uploader {
  #client;
  #database;
  #signal;
  #maxEdits = MAX_EDITS;

  /** @param {Grapevine} client @param {IDBDatabase} database @param {AbortSignal} signal */
  constructor(client, database, signal) {
    this.#client = client;
    this.#database = database;
    this.#signal = signal;
  }

  /**
   * Sends some of the edits that wait, and returns them. Returns nothing if there are none.
   * @returns {Promise<{ merged: PendingEdit[], failed: PendingEdit[] } | undefined>}
   */
  async send() {
    const { edits: queue, meta } = begin(this.#database, "readwrite", "edits", "meta");
    const batch = fitting(await resultOf(queue.getAll(null, this.#maxEdits)), MAX_EDITS_CHARS);
    if (batch.length === 0) {
      this.#maxEdits = MAX_EDITS;
      return undefined;
    }
    const recent = await readRecent(meta);
    for (const edit of batch) if (!edit.isSent) queue.put({ ...edit, isSent: true });
    await committed(queue);
    let results;
    try {
      results = await this.#mergeAfter(recent, batch);
    } catch (error) {
      if (!isRefusal(error)) throw error;
      // One edit must not hold up the others.
      this.#maxEdits = 1;
      if (batch.length > 1) return this.send();
      results = [{ status: "rejected", why: /** @type {Error} */ (error).message }];
    }
    for (const [index, result] of results.entries()) {
      if (result.status === "already_there")
        Object.assign(result, await lostFields(this.#client, batch[index]));
      if (result.leaves_out_later) result.later = [];
    }
    this.#signal.throwIfAborted();
    await this.#storeResults(batch, results);
    return {
      merged: batch.filter((_, index) => isMerged(results[index])),
      failed: batch.filter((_, index) => !isMerged(results[index])),
    };
  }

  /**
   * Sends the merged edits again that no download has followed. Otherwise the next download could
   * come from a node without them, and bring back older values.
   */
  async repeatSinceDownload() {
    const { meta } = begin(this.#database, "readonly", "meta");
    const downloaded = (await resultOf(meta.get("downloaded"))) ?? 0;
    const recent = await readRecent(meta);
    const merged = recent.filter(({ seq }) => seq > downloaded);
    try {
      if (merged.length) await this.#mergeAfter(recent.slice(0, -merged.length), merged);
    } catch (error) {
      if (!isRefusal(error)) throw error;
    }
  }

  /** Records that the positions of the copy include all merged edits. */
  async noteDownload() {
    const { meta } = begin(this.#database, "readwrite", "meta");
    const last = (await readRecent(meta)).at(-1)?.seq;
    if (!last) meta.delete("recent");
    else if (last !== (await resultOf(meta.get("downloaded")))) meta.put(last, "downloaded");
  }

  /**
   * Merges `batch` on a node that has the `recent` edits of the same entities.
   * @param {PendingEdit[]} recent
   * @param {PendingEdit[]} batch
   */
  async #mergeAfter(recent, batch) {
    const lastIds = new Map(recent.map((edit) => [entityOf(edit), edit.id]));
    const chained = batch.map((edit) => {
      const follows = lastIds.get(entityOf(edit));
      if (follows) lastIds.set(entityOf(edit), edit.id);
      return { ...edit, follows };
    });
    const results = await this.#merge(chained);
    const behind = batch.filter((_, index) => results[index].status === "behind");
    if (behind.length === 0) return results;
    const entities = new Set(behind.map(entityOf));
    const missing = recent.filter((edit) => entities.has(entityOf(edit)));
    const rest = (await this.#merge([...missing, ...behind])).slice(missing.length);
    return results.map((result) => (result.status === "behind" ? rest.shift() : result));
  }

  /** Returns the result of each edit. @param {PendingEdit[]} batch @returns {Promise<any[]>} */
  async #merge(batch) {
    const edits = batch.map(({ seq, isSent, mergedMs, name, ...edit }) => edit);
    const sent = new Date();
    const json = { now: sent.toISOString(), edits };
    const call = { json, repeatable: true, signal: this.#signal };
    const { now, results } = await this.#client.request("POST", "/v1/merge", call);
    this.#signal.throwIfAborted();
    // The node has read its clock at some time between the request and the response.
    const [min, max] = [Date.now(), sent.getTime()].map((ms) => Date.parse(now) - ms);
    const { meta } = begin(this.#database, "readwrite", "meta");
    const offsetMs = await readClockOffset(meta);
    if (offsetMs < min || offsetMs > max) meta.put(offsetMs < min ? min : max, "clockOffset");
    return results;
  }

  /** Takes edits from the queue. @param {PendingEdit[]} batch @param {any[]} results */
  async #storeResults(batch, results) {
    const stores = begin(this.#database, "readwrite", "entities", "edits", "outcomes", "meta");
    const { entities, edits: pending, outcomes, meta } = stores;
    const recent = await readRecent(meta);
    /** @type {Map<string, { edit: PendingEdit, version: string }>} */
    const versions = new Map();
    for (const [index, result] of results.entries()) {
      const edit = batch[index];
      const { collection } = edit;
      // Another tab may have sent it too.
      if (!(await resultOf(pending.get(edit.seq)))) continue;
      pending.delete(edit.seq);
      const { status, later, why, version, deleted } = result;
      if (later || deleted || !isMerged(result))
        outcomes.add({ edit, status, later, why, ...(deleted && { deleted }) });
      if (!isMerged(result)) continue;
      if (collection !== "counters") recent.push({ ...edit, mergedMs: Date.now() });
      if (version) versions.set(entityOf(edit), { edit, version });
      const key = rowKey(edit);
      const stored = await resultOf(entities.get([collection, key]));
      const edited = deleted ? undefined : applyEdit(stored?.value, edit);
      const value = edited && { ...edited, ...(version && { version }) };
      if (value) entities.put({ ...stored, collection, key, value });
      else entities.delete([collection, key]);
    }
    // Later edits of the same entity were made with these in view.
    for (const { edit, version } of versions.values()) {
      const waiting = await resultOf(pending.index("entity").getAll([edit.collection, edit.key]));
      for (const next of waiting)
        if (rowKey(next) === rowKey(edit) && next.version === edit.version)
          pending.put({ ...next, version });
    }
    meta.put(fitting(recent.slice(-MAX_RECENT).reverse(), MAX_RECENT_CHARS).reverse(), "recent");
    if (results.some(({ later }) => later)) {
      const merged = (await resultOf(outcomes.getAll())).filter(isMerged);
      for (const { seq } of merged.slice(0, -MAX_MERGED_OUTCOMES)) outcomes.delete(seq);
    }
    await committed(outcomes);
  }
}

/**
 * Returns by how many milliseconds the clocks of the nodes were ahead of ours.
 * @param {IDBObjectStore} meta
 * @returns {Promise<number>}
 */
export async function readClockOffset(meta) {
  return (await resultOf(meta.get("clockOffset"))) ?? 0;
}

/**
 * Returns the merged edits of the entity of `edit` that were made since it had `version`.
 * @param {IDBObjectStore} meta
 * @param {Edit} edit
 * @param {string} version
 */
export async function mergedSince(meta, edit, version) {
  const merged = (await readRecent(meta)).filter((other) => entityOf(other) === entityOf(edit));
  const first = merged.findIndex((other) => other.version === version);
  return first < 0 ? [] : merged.slice(first);
}

/** Returns the last merged edits, the oldest first. @param {IDBObjectStore} meta */
async function readRecent(meta) {
  /** @type {PendingEdit[]} */
  const recent = (await resultOf(meta.get("recent"))) ?? [];
  return recent.filter(({ mergedMs = 0 }) => Date.now() - mergedMs < MAX_RECENT_MS);
}

/**
 * Returns the first edit, and as many more as fit.
 * @param {PendingEdit[]} edits
 * @param {number} maxChars
 */
function fitting(edits, maxChars) {
  let chars = 0;
  return edits.filter((edit, index) => {
    chars += formatJson(edit).length;
    return chars < maxChars || index === 0;
  });
}

/** True if a node will never accept the request. @param {unknown} error */
function isRefusal(error) {
  const { status, field } = /** @type {GrapevineError} */ (error);
  return [400, 403, 413, 422].includes(status) && field !== "Origin";
}
