// Sends the edits of a local copy.
//
// After a reload or a lost session, the copy may reach a node that lacks its last merged edits. So
// `meta` retains them under "recent", and the copy sends them again when a node needs them.

import { entityOf } from "./database.js";
import { isMerged, isRefused, isRemoval } from "./edits.js";
import { fitting, isSuspended, jsonBytes, predecessors, readUnits, unitsOf } from "./queue.js";
import { isOverQuota, readClockOffset, readRecent, storeResults } from "./results.js";
import { INITIAL_BYTES, TransferSize } from "./transfer_size.js";

/** @import { LoadRecovery } from "./synced_store.js" */
/** @import { Database, Table } from "./database.js" */
/** @import { GrapevineError } from "../error.js" */
/** @import { Grapevine } from "../grapevine.js" */
/** @import { PendingEdit } from "../types.js" */

/** @typedef {{ merged: PendingEdit[], failed: PendingEdit[] }} SentEdits */
/** @typedef {{ skipped: number }} QueueCursor The edits up to this `seq` are suspended. */

/** A smaller request does not fail because of its size. */
const MIN_BLOCKED_BYTES = 16_000;
/** From this number of edits on, a ping is cheaper than a request that fails. */
const MIN_PROBED_EDITS = 20;

/** Takes edits from the queue. An edit that is not applied moves to the outcomes. */
export class Uploader {
  #client;
  #database;
  #signal;
  #loadRecovery;
  #size = new TransferSize();
  /** The number of requests without a result, in the current upload of a batch. */
  #lostResponses = 0;
  /** The results of `#readLostDetails` survive a break of the line. @type {Map<string, object>} */
  #lostDetails = new Map();
  /** @type {{ error: GrapevineError, retryAt: number } | undefined} */
  #suspension;

  /**
   * @param {Grapevine} client
   * @param {Database} database
   * @param {AbortSignal} signal
   * @param {LoadRecovery} loadRecovery
   */
  constructor(client, database, signal, loadRecovery) {
    this.#client = client;
    this.#database = database;
    this.#signal = signal;
    this.#loadRecovery = loadRecovery;
  }

  /**
   * Rejects if no node responds and a failed request would do harm. Counts that were sent cannot be
   * joined any more, even if the request failed, and a group "may have been applied".
   */
  async probe() {
    const first = await this.#database.read(["edits"], ({ edits }) =>
      readUnits(edits, 0, MIN_BLOCKED_BYTES),
    );
    if (
      first.length >= MIN_PROBED_EDITS ||
      first.some(tracksSending) ||
      jsonBytes(first) >= MIN_BLOCKED_BYTES
    )
      await this.#client.request("GET", "/healthz", { signal: this.#signal }).catch((error) => {
        // A proxy may respond to this path itself, or forward only `/v1`.
        if (!isFromFirewall(error)) throw error;
        return this.#mergeNothing();
      });
  }

  /**
   * Throws `error`, unless a node responds and only `batch` seems unable to reach it: the batch is
   * too large for the line, or a firewall dislikes it.
   * @param {unknown} error
   * @param {PendingEdit[]} batch
   */
  async #requireBlocked(error, batch) {
    const { kind } = /** @type {GrapevineError} */ (error);
    const bytes = jsonBytes(batch);
    if (kind !== "unreachable" || (!isFromFirewall(error) && bytes < MIN_BLOCKED_BYTES))
      throw error;
    this.#size.shrink(bytes);
    await this.#mergeNothing();
  }

  /** Rejects if no request for a merge reaches a node. */
  async #mergeNothing() {
    await this.#merge([]).catch((cause) => {
      if (!isRefusal(cause)) throw cause;
    });
  }

  /** Says why some edits are suspended, if any are. */
  get suspensionError() {
    return this.#suspension?.error;
  }

  /** Ends the pause of the suspended edits. */
  endPause() {
    if (this.#suspension) this.#suspension.retryAt = 0;
  }

  /**
   * Sends the edits that wait. Suspended ones come last, if their pause is over.
   * @param {(sent: SentEdits) => Promise<void>} onSent Is called after each request.
   */
  async sendAll(onSent) {
    const sendQueue = async () => {
      const cursor = { skipped: 0 };
      for (let sent = await this.#send(cursor); sent; sent = await this.#send(cursor)) {
        if (sent.merged.some(isRemoval)) this.endPause();
        await onSent(sent);
      }
      return cursor.skipped > 0;
    };
    const hasSuspendedEdits = await sendQueue();
    if (!hasSuspendedEdits) this.#suspension = undefined;
    else if (performance.now() >= (this.#suspension?.retryAt ?? 0)) {
      const { readSuspension, resume } = await this.#loadRecovery();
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
      const { bytes } = this.#size;
      const batch = fitting(await nextEdits(queue, cursor, bytes), bytes);
      for (const { overQuota, blocked, ...edit } of batch)
        if (overQuota || blocked || (!edit.isSent && tracksSending(edit)))
          queue.put({ ...edit, isSent: true });
      if (batch.length)
        meta.put(
          Math.max((await meta.get("lastSent")) ?? 0, batch[batch.length - 1].seq),
          "lastSent",
        );
      return { batch, recent: batch.length ? await readRecent(meta) : [] };
    });
    if (batch.length === 0) {
      this.#size.grow(0, false);
      return undefined;
    }
    let results;
    this.#lostResponses = 0;
    try {
      const start = performance.now();
      results = await this.#mergeAfter(recent, batch);
      // A small request says nothing about the speed of the line.
      this.#size.grow(performance.now() - start, jsonBytes(batch) > INITIAL_BYTES / 2);
    } catch (error) {
      const { message } = /** @type {GrapevineError} */ (error);
      if (isRefusal(error)) this.#size.shrink(jsonBytes(batch));
      else await this.#requireBlocked(error, batch);
      // One unit must not hold up the others.
      if (unitsOf(batch).length > 1) return this.#send(cursor);
      if (!isRefusal(error)) {
        await (await this.#loadRecovery()).suspend(
          this.#database,
          batch.map((edit) => ({ ...edit, isSent: true, overQuota: undefined, blocked: message })),
        );
        return this.#send(cursor);
      }
      this.#lostResponses--;
      results = batch.map(() => ({ status: "rejected", why: message }));
    }
    for (const [index, result] of results.entries()) {
      const { id, group, isSent } = batch[index];
      if (group && isRefused(result) && (isSent || this.#lostResponses)) {
        result.mayHaveHappened = true;
        result.why = `${result.why ?? result.status}; the group was sent before, and may have been applied`;
      }
      if (result.status === "already_there") {
        if (!this.#lostDetails.has(id))
          this.#lostDetails.set(id, await this.#readLostDetails(batch[index]));
        Object.assign(result, this.#lostDetails.get(id));
      }
      if (result.leaves_out_later) result.later = [];
    }
    this.#signal.throwIfAborted();
    await this.#database.write(["entities", "edits", "outcomes", "meta"], (tables) =>
      storeResults(tables, batch, results),
    );
    this.#lostDetails.clear();
    const refused = batch.flatMap(({ blocked, ...edit }, index) => {
      const { why, mayHaveHappened = !edit.group } = results[index];
      return isOverQuota(results[index])
        ? { ...edit, overQuota: why, isSent: mayHaveHappened }
        : [];
    });
    if (refused.length) await (await this.#loadRecovery()).suspend(this.#database, refused);
    return {
      merged: batch.filter((_, index) => isMerged(results[index])),
      failed: batch.filter((_, index) => !isMerged(results[index]) && !isOverQuota(results[index])),
    };
  }

  /** Completes the result of an edit whose first response was lost. @param {PendingEdit} edit */
  async #readLostDetails(edit) {
    if (!edit.group || edit.collection !== "counters")
      return (await this.#loadRecovery()).lostFields(this.#client, edit);
    // While the group was suspended, a download may have brought its count already.
    const counter = await this.#client.counters.get(edit.key).catch((error) => {
      if (error.kind !== "not-found") throw error;
    });
    return { counter };
  }

  /**
   * Sends the merged edits again that no download has followed. Otherwise the next download could
   * come from a node without them, and bring back older values. Returns true if any are retained.
   * @param {boolean} [all] Also sends those that a download has followed.
   */
  async repeatMerged(all) {
    const [downloaded = 0, recent] = await this.#database.read(["meta"], ({ meta }) =>
      Promise.all([meta.get("downloaded"), readRecent(meta)]),
    );
    // Suspended edits are merged after later ones, so `recent` is not sorted.
    let start = all ? 0 : recent.findIndex(({ seq }) => seq === downloaded) + 1;
    while (start < recent.length) {
      const batch = fitting(recent.slice(start), this.#size.bytes);
      try {
        await this.#mergeAfter(recent.slice(0, start), batch);
      } catch (error) {
        if (!isRefusal(error)) {
          await this.#requireBlocked(error, batch);
          if (unitsOf(batch).length > 1) continue;
        }
      }
      start += batch.length;
    }
    return recent.length > 0;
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
      const follows = edit.collection === "counters" ? undefined : lastIds.get(entityOf(edit));
      if (follows) lastIds.set(entityOf(edit), edit.id);
      return { ...edit, follows };
    });
    const results = await this.#merge(chained);
    const behind = batch.filter((_, index) => results[index].status === "behind");
    if (behind.length === 0) return results;
    let missing = predecessors(recent, behind);
    const all = [...missing, ...behind];
    if (missing.length && fitting(all, INITIAL_BYTES).length < all.length) {
      // A needless conflict is better than a stall.
      await this.#merge(missing).catch((error) => this.#requireBlocked(error, missing));
      missing = [];
    }
    const rest = (await this.#merge([...missing, ...behind])).slice(missing.length);
    return results.map((result) => (result.status === "behind" ? rest.shift() : result));
  }

  /** Returns the result of each edit. @param {PendingEdit[]} batch @returns {Promise<any[]>} */
  async #merge(batch) {
    const edits = batch.map(
      ({ seq, isSent, mergedMs, name, needsRow, draftId, overQuota, blocked, ...edit }) => ({
        ...edit,
        group: edit.group?.id,
      }),
    );
    const countAttempt = () => this.#lostResponses++;
    let sent = new Date();
    const json = {
      // Each attempt reads the clock. A node would take an old `now` for a slow clock, and give the
      // edits a later time than they have.
      get now() {
        countAttempt();
        sent = new Date();
        return sent.toISOString();
      },
      edits,
    };
    const call = { json, repeatable: true, signal: this.#signal };
    /** @type {{ now: string, results: unknown[] }} */
    const { now, results } = await this.#client.request("POST", "/v1/merge", call);
    this.#lostResponses--;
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
}

/**
 * Counts and groups need their own `isSent`. For the others, "lastSent" in `meta` is exact enough,
 * and saves a write for each.
 * @param {PendingEdit} edit
 */
const tracksSending = (edit) => edit.group || edit.collection === "counters";

/**
 * Returns the next units to send. It skips suspended ones, unless a new edit must follow them.
 * @param {Table} queue
 * @param {QueueCursor} cursor
 * @param {number} maxBytes
 * @returns {Promise<PendingEdit[]>}
 */
async function nextEdits(queue, cursor, maxBytes) {
  const edits = await readUnits(queue, cursor.skipped, maxBytes);
  const ready = edits.filter((edit) => !isSuspended(edit));
  if (isSuspended(edits[0])) {
    cursor.skipped = ready.length ? ready[0].seq - 1 : edits[edits.length - 1].seq;
    return nextEdits(queue, cursor, maxBytes);
  }
  const end = edits.findIndex(isSuspended);
  const next = end < 0 ? edits : edits.slice(0, end);
  if (!cursor.skipped || next.length === 0) return next;
  return [...predecessors(await queue.list({ to: cursor.skipped + 1 }), next), ...next];
}

/** True if a node will never accept the request. @param {unknown} error */
function isRefusal(error) {
  const { status, field } = /** @type {GrapevineError} */ (error);
  return [400, 403, 413, 422].includes(status) && field !== "Origin";
}

/** True if a proxy has refused to forward the request. @param {unknown} error */
function isFromFirewall(error) {
  const { proxyStatus } = /** @type {GrapevineError} */ (error);
  return proxyStatus > 0 && proxyStatus < 500;
}
