// Sends the edits of a local copy, and stores their results.
//
// After a reload or a lost session, the copy may reach a node that lacks its last merged edits. So
// `meta` retains them under "recent", and the copy sends them again when a node needs them.

import { formatJson } from "../util.js";
import { entityOf, rowKey, waitingEdits } from "./database.js";
import { applyEdit, isMerged, isRemoval, lostFields } from "./edits.js";
import { rowWriter } from "./rows.js";

/** @import { Database, Table } from "./database.js" */
/** @import { GrapevineError } from "../error.js" */
/** @import { Grapevine } from "../grapevine.js" */
/** @import { Edit, PendingEdit } from "../types.js" */

/** @typedef {{ merged: PendingEdit[], failed: PendingEdit[] }} SentEdits */
/** @typedef {{ skipped: number }} QueueCursor The edits up to this `seq` exceed the quota. */

/** A request takes this many edits, and about this many characters. */
const MAX_EDITS = 500;
const MAX_EDITS_CHARS = 2_000_000;
/** From this number of edits on, a ping is cheaper than a request that fails. */
const MIN_PROBED_EDITS = 20;
/** Merged edits are retained for this time, up to this number and about this many characters. */
const MAX_RECENT_MS = 86_400_000;
const MAX_RECENT = 500;
const MAX_RECENT_CHARS = 250_000;
/** Maximum number of outcomes of merged edits that are retained until somebody has read them. */
const MAX_MERGED_OUTCOMES = 200;

const loadOverQuota = () => import("./app/over_quota.js");

/** In `meta`, the version after the last own edit of an entity. @param {Edit} edit */
export const ownVersionKey = (edit) => ["own", entityOf(edit)];

/** Takes edits from the queue. An edit that is not applied moves to the outcomes. */
export class Uploader {
  #client;
  #database;
  #signal;
  #maxEdits = MAX_EDITS;
  /** @type {{ error: GrapevineError, retryAt: number } | undefined} */
  #suspension;

  /** @param {Grapevine} client @param {Database} database @param {AbortSignal} signal */
  constructor(client, database, signal) {
    this.#client = client;
    this.#database = database;
    this.#signal = signal;
  }

  /**
   * Rejects if no node responds and a failed request would do harm. Counts that were sent cannot be
   * joined any more, even if the request failed.
   */
  async probe() {
    const first = await this.#database.read(["edits"], ({ edits }) =>
      edits.list({}, MIN_PROBED_EDITS),
    );
    if (first.length === MIN_PROBED_EDITS || first.some((edit) => edit.collection === "counters"))
      await this.#client.request("GET", "/healthz", { signal: this.#signal });
  }

  /** Says why some edits wait for space, if any do. */
  get quotaError() {
    return this.#suspension?.error;
  }

  /** Ends the pause of the edits that exceeded the quota. */
  endQuotaPause() {
    if (this.#suspension) this.#suspension.retryAt = 0;
  }

  /**
   * Sends the edits that wait. Those that exceeded the quota come last, if their pause is over.
   * @param {(sent: SentEdits) => Promise<void>} onSent Is called after each request.
   */
  async sendAll(onSent) {
    const sendQueue = async () => {
      const cursor = { skipped: 0 };
      for (let sent = await this.#send(cursor); sent; sent = await this.#send(cursor)) {
        if (sent.merged.some(isRemoval)) this.endQuotaPause();
        await onSent(sent);
      }
      return cursor.skipped > 0;
    };
    const hasSuspendedEdits = await sendQueue();
    if (!hasSuspendedEdits) this.#suspension = undefined;
    else if (performance.now() >= (this.#suspension?.retryAt ?? 0)) {
      const { readSuspension, resume } = await loadOverQuota();
      await resume(this.#database);
      await sendQueue();
      this.#suspension = await readSuspension(this.#database);
    }
  }

  /**
   * Sends some of the edits that wait, and returns them. Returns nothing if there are none.
   * @param {QueueCursor} cursor
   * @returns {Promise<SentEdits | undefined>}
   */
  async #send(cursor) {
    const { batch, recent } = await this.#database.write(["edits", "meta"], async (tables) => {
      const { edits: queue, meta } = tables;
      const batch = fitting(await nextEdits(queue, cursor, this.#maxEdits), MAX_EDITS_CHARS);
      for (const { overQuota, ...edit } of batch)
        if (!edit.isSent || overQuota) queue.put({ ...edit, isSent: true });
      return { batch, recent: batch.length ? await readRecent(meta) : [] };
    });
    if (batch.length === 0) {
      this.#maxEdits = MAX_EDITS;
      return undefined;
    }
    let results;
    try {
      results = await this.#mergeAfter(recent, batch);
    } catch (error) {
      if (!isRefusal(error)) throw error;
      // One edit must not hold up the others.
      this.#maxEdits = 1;
      if (batch.length > 1) return this.#send(cursor);
      results = [{ status: "rejected", why: /** @type {Error} */ (error).message }];
    }
    for (const [index, result] of results.entries()) {
      if (result.status === "already_there")
        Object.assign(result, await lostFields(this.#client, batch[index]));
      if (result.leaves_out_later) result.later = [];
    }
    this.#signal.throwIfAborted();
    await this.#database.write(["entities", "edits", "outcomes", "meta"], (tables) =>
      this.#storeResults(tables, batch, results),
    );
    const refused = batch.flatMap((edit, index) =>
      isOverQuota(results[index]) ? { ...edit, overQuota: results[index].why } : [],
    );
    if (refused.length) await (await loadOverQuota()).suspend(this.#database, refused);
    return {
      merged: batch.filter((_, index) => isMerged(results[index])),
      failed: batch.filter((_, index) => !isMerged(results[index]) && !isOverQuota(results[index])),
    };
  }

  /**
   * Sends the merged edits again that no download has followed. Otherwise the next download could
   * come from a node without them, and bring back older values.
   */
  async repeatSinceDownload() {
    const [downloaded = 0, recent] = await this.#database.read(["meta"], ({ meta }) =>
      Promise.all([meta.get("downloaded"), readRecent(meta)]),
    );
    const merged = recent.filter(({ seq }) => seq > downloaded);
    try {
      if (merged.length) await this.#mergeAfter(recent.slice(0, -merged.length), merged);
    } catch (error) {
      if (!isRefusal(error)) throw error;
    }
  }

  /** Records that the positions of the copy include all merged edits. */
  async noteDownload() {
    await this.#database.write(
      ["meta"],
      async ({ meta }) => {
        const last = (await readRecent(meta)).at(-1)?.seq;
        if (!last) meta.delete("recent");
        else if (last !== (await meta.get("downloaded"))) meta.put(last, "downloaded");
      },
      "relaxed",
    );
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
    const edits = batch.map(({ seq, isSent, mergedMs, name, overQuota, ...edit }) => edit);
    let sent = new Date();
    const json = {
      // Each attempt reads the clock. A node would take an old `now` for a slow clock, and give the
      // edits a later time than they have.
      get now() {
        sent = new Date();
        return sent.toISOString();
      },
      edits,
    };
    const call = { json, repeatable: true, signal: this.#signal };
    /** @type {{ now: string, results: unknown[] }} */
    const { now, results } = await this.#client.request("POST", "/v1/merge", call);
    this.#signal.throwIfAborted();
    // The node has read its clock at some time between the request and the response.
    const [min, max] = [Date.now(), sent.getTime()].map((ms) => Date.parse(now) - ms);
    await this.#database.write(
      ["meta"],
      async ({ meta }) => {
        const offsetMs = await readClockOffset(meta);
        if (offsetMs < min || offsetMs > max) meta.put(offsetMs < min ? min : max, "clockOffset");
      },
      "relaxed",
    );
    return results;
  }

  /**
   * Takes edits from the queue.
   * @param {Record<string, Table>} tables
   * @param {PendingEdit[]} batch
   * @param {any[]} results
   */
  async #storeResults({ entities, edits: pending, outcomes, meta }, batch, results) {
    const recent = await readRecent(meta);
    /** @type {Map<string, { edit: PendingEdit, version: string }>} */
    const versions = new Map();
    /** @type {Map<string, PendingEdit>} */
    const lastEdits = new Map();
    const [queued, rows] = await Promise.all([
      pending.keys({ from: batch[0].seq, to: batch[batch.length - 1].seq + 1 }),
      Promise.all(batch.map((edit) => entities.get([edit.collection, rowKey(edit)]))),
    ]);
    const current = new Map(batch.map((edit, index) => [entityOf(edit), rows[index]]));
    for (const [index, result] of results.entries()) {
      const edit = batch[index];
      const { collection } = edit;
      if (isOverQuota(result)) continue;
      // Another tab may have sent it too.
      if (!queued.includes(edit.seq)) continue;
      pending.delete(edit.seq);
      const { status, later, why, version, deleted } = result;
      if (later || deleted || !isMerged(result))
        outcomes.put({ edit, status, later, why, ...(deleted && { deleted }) });
      if (!isMerged(result)) continue;
      if (collection !== "counters") recent.push({ ...edit, mergedMs: Date.now() });
      if (version) versions.set(entityOf(edit), { edit, version });
      const key = rowKey(edit);
      const stored = current.get(entityOf(edit));
      const edited = deleted ? undefined : applyEdit(stored?.value, edit);
      const value = edited && { ...edited, ...(version && { version }) };
      const row = value && { ...stored, collection, key, value };
      current.set(entityOf(edit), row);
      lastEdits.set(entityOf(edit), edit);
    }
    const putRow = await rowWriter({ entities, meta });
    for (const [entity, edit] of lastEdits) {
      if (current.get(entity)) {
        putRow(current.get(entity));
        meta.put(versions.get(entity)?.version, ownVersionKey(edit));
      } else {
        entities.delete([edit.collection, rowKey(edit)]);
        meta.delete(ownVersionKey(edit));
      }
    }
    // Later edits of the same entity were made with these in view.
    if (!(await pending.lastKey())) versions.clear();
    const waiting = await waitingEdits(
      pending,
      [...versions.values()].map(({ edit }) => edit),
    );
    for (const [entity, { edit, version }] of versions)
      for (const next of waiting.get(entity) ?? [])
        if (next.version === edit.version) pending.put({ ...next, version });
    meta.put(fitting(recent.slice(-MAX_RECENT).reverse(), MAX_RECENT_CHARS).reverse(), "recent");
    if (results.some(({ later }) => later)) {
      const merged = (await outcomes.list()).filter(isMerged);
      for (const { seq } of merged.slice(0, -MAX_MERGED_OUTCOMES)) outcomes.delete(seq);
    }
  }
}

/** @param {{ status: string }} result */
const isOverQuota = ({ status }) => status === "over_quota";

/**
 * Returns the next edits to send. It skips those that exceeded the quota, unless their entity has a
 * new edit.
 * @param {Table} queue
 * @param {QueueCursor} cursor
 * @param {number} count
 * @returns {Promise<PendingEdit[]>}
 */
async function nextEdits(queue, cursor, count) {
  const edits = await queue.list({ from: cursor.skipped + 1 }, count);
  const ready = edits.filter((edit) => !edit.overQuota);
  if (edits[0]?.overQuota) {
    cursor.skipped = ready.length ? ready[0].seq - 1 : edits.at(-1).seq;
    return nextEdits(queue, cursor, count);
  }
  if (!cursor.skipped && ready.length === edits.length) return edits;
  const all = [...(await waitingEdits(queue, ready)).values()].flat();
  return all.sort((one, other) => one.seq - other.seq).slice(0, count);
}

/**
 * Returns by how many milliseconds the clocks of the nodes were ahead of ours.
 * @param {Table} meta
 * @returns {Promise<number>}
 */
export async function readClockOffset(meta) {
  return (await meta.get("clockOffset")) ?? 0;
}

/**
 * Returns the last merged edits of the entity of `edit`.
 * @param {Table} meta
 * @param {Edit} edit
 */
export async function mergedEdits(meta, edit) {
  return (await readRecent(meta)).filter((other) => entityOf(other) === entityOf(edit));
}

/** Returns the last merged edits, the oldest first. @param {Table} meta */
async function readRecent(meta) {
  /** @type {PendingEdit[]} */
  const recent = (await meta.get("recent")) ?? [];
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
