// Sends the edits of a local copy.
//
// After a reload or a lost session, the copy may reach a node that lacks its last merged edits. So
// `meta` retains them under "recent", and the copy sends them again when a node needs them.

import { isFromFirewall } from "../../error.js";
import { throwIfAborted } from "../../platform.js";
import { entityOf, indexRange } from "../database.js";
import { isRemoval, requestForm } from "../edits.js";
import { noteMissing } from "../own_edits.js";
import { isCount, isMerged, MAX_EDITS, readRecent, readUnconfirmed } from "../queue.js";
import {
  fitting,
  groupsOf,
  readDue,
  requestBytes,
  splitBetweenBatches,
  splitLinked,
  takeRequest,
} from "./request.js";
import { isExpired, storeResults } from "./results.js";
import { INITIAL_BYTES, TransferSize } from "./transfer_size.js";

/** @import { Database } from "../database.js" */
/** @import { GrapevineError } from "../../error.js" */
/** @import { Grapevine } from "../../grapevine.js" */
/** @import { EditResult, Result } from "./results.js" */
/** @import { PendingEdit } from "../../types.js" */

/** A smaller request does not fail because of its size. */
const MIN_BLOCKED_BYTES = 16_000;
/** After this time without a response, the line may be down. */
const MAX_SILENCE_MS = 10_000;
/** The pause after a refusal grows with the size of the edits, to spare a metered link. */
const MIN_PAUSE_MS = 2_000;
const MAX_PAUSE_MS = 600_000;
const RETRY_BYTES_PER_MS = 20;
const TABLES = ["entities", "edits", "counts", "meta", "setAside"];

export class Uploader {
  #client;
  #database;
  #signal;
  #maxEditBytes;
  #size = new TransferSize();
  #maxGroupEdits = MAX_EDITS;
  /** The time of the next try of the refused changes, as `performance.now()`. */
  #retryAt = 0;
  #isDelayOver = true;
  /** The time of the last response, as `Date.now()`, which also runs while a device sleeps. */
  #heardAt = 0;
  /** The value in `meta`, which each upload reads again. */
  #clockOffsetMs = 0;
  /** False if no merged edit waits for a download, as far as this tab knows. */
  #awaitsDownload = true;

  /**
   * @param {Grapevine} client
   * @param {Database} database
   * @param {AbortSignal} signal
   * @param {number} maxEditBytes
   */
  constructor(client, database, signal, maxEditBytes) {
    this.#client = client;
    this.#database = database;
    this.#signal = signal;
    this.#maxEditBytes = maxEditBytes;
  }

  /** Rejects if no node responds. */
  async #ping() {
    await this.#client.request("GET", "/healthz", { signal: this.#signal }).catch((error) => {
      // A proxy may respond to this path itself, or forward only `/v1`.
      if (!isFromFirewall(error)) throw error;
      return this.#mergeNothing();
    });
  }

  /**
   * Throws `error`, unless a node responds and only `request` seems unable to reach it: it is
   * too large for the line, or a firewall dislikes it.
   * @param {unknown} error
   * @param {PendingEdit[]} request
   */
  async #requireBlocked(error, request) {
    const { kind } = /** @type {GrapevineError} */ (error);
    const bytes = requestBytes(request);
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

  /** Lets the next upload try the refused changes again. */
  endPause() {
    this.#retryAt = 0;
  }

  /** Lets the next upload send the delayed edits. */
  endDelay() {
    this.#isDelayOver = true;
  }

  /** Reads all that an upload may have to send. Usually that is nothing, or one edit. */
  #readWork() {
    return this.#database.read(["edits", "meta"], async ({ edits, meta }) => {
      const [unconfirmed, countCursor, refused, due, clockOffsetMs = 0] = await Promise.all([
        readUnconfirmed(meta),
        meta.get("countCursor"),
        edits.keys(indexRange("state", "refused"), 1),
        readDue(edits, MIN_BLOCKED_BYTES),
        meta.get("clockOffset"),
      ]);
      this.#clockOffsetMs = clockOffsetMs;
      return { unconfirmed, countCursor, refused, due };
    });
  }

  /**
   * Sends the changes that wait. Refused ones come last, if their pause is over.
   * @param {boolean} isOnline
   * @param {(results: EditResult[]) => Promise<void>} onSent Is called after each request.
   * @param {boolean} [isFirst] A synchronization begins with `repeatMerged`.
   */
  async sendAll(isOnline, onSent, isFirst) {
    const { unconfirmed, countCursor, refused, due } = await this.#readWork();
    if (isFirst && unconfirmed.length) await this.repeatMerged();
    if (countCursor) await this.#repeatCounts();
    const hasDelayed = this.#isDelayOver;
    this.#isDelayOver = false;
    if (hasDelayed) await this.#resume("delayed");
    let shouldRetry = refused.length > 0 && performance.now() >= this.#retryAt;
    await this.#sendDue(hasDelayed ? (await this.#readWork()).due : due, isOnline, (results) => {
      // A deletion makes space in the quota.
      shouldRetry ||= results.some(({ edit, result }) => isMerged(result) && isRemoval(edit));
      return onSent(results);
    });
    if (!shouldRetry) return;
    this.endPause();
    await this.#resume("refused");
    await this.#sendDue((await this.#readWork()).due, isOnline, onSent);
  }

  /** Makes the edits of a state due. @param {PendingEdit["state"]} state */
  async #resume(state) {
    await this.#database.write(
      ["edits"],
      async ({ edits }) => {
        for (const edit of await edits.list(indexRange("state", state)))
          edits.put({ ...edit, state: "waiting" });
      },
      "relaxed",
    );
  }

  /**
   * @param {PendingEdit[]} first The first due edits.
   * @param {boolean} isOnline
   * @param {(results: EditResult[]) => Promise<void>} onSent
   */
  async #sendDue(first, isOnline, onSent) {
    if (first.length === 0) return;
    // An edit that was sent cannot be joined any more, even if the request has failed. And it waits
    // for the person if the line stays down for longer than the nodes remember edits.
    const isSilent =
      !isOnline ||
      globalThis.navigator?.onLine === false ||
      Math.abs(Date.now() - this.#heardAt) > MAX_SILENCE_MS;
    if (isSilent || requestBytes(first) >= MIN_BLOCKED_BYTES) await this.#ping();
    for (let isLast = false; !isLast;) {
      const response = await this.#send();
      if (response) await onSent(response.results);
      isLast = response?.isQueueEmpty ?? true;
    }
    this.#size.grow(0, false);
    this.#maxGroupEdits = MAX_EDITS;
  }

  /** Makes one request, unless no edit is due. @returns {Promise<{ results: EditResult[], isQueueEmpty: boolean } | undefined>} */
  async #send() {
    const { request, rests, recent, held } = await this.#database.write(TABLES, async (tables) => {
      const { edits, rests, held } = await takeRequest(tables, {
        lineBytes: this.#size.bytes,
        maxBytes: this.#maxEditBytes,
        maxGroupEdits: this.#maxGroupEdits,
      });
      if (held.length) await storeResults(tables, held);
      const recent = edits.length ? await readRecent(tables.meta) : [];
      return { request: edits, rests, recent, held };
    });
    if (held.length) return { results: held, isQueueEmpty: false };
    if (request.length === 0) return undefined;
    /** @type {Result[]} */
    let responses;
    try {
      const start = performance.now();
      responses = await this.#mergeAfter(recent, request);
      // A small request says nothing about the speed of the line.
      this.#size.grow(performance.now() - start, requestBytes(request) > INITIAL_BYTES / 2);
    } catch (error) {
      if (isRefusal(error)) this.#size.shrink(requestBytes(request));
      else await this.#requireBlocked(error, request);
      // One group must not hold up the others.
      if (groupsOf(request).length > 1) return this.#send();
      const { message: why, mayHaveHappened } = /** @type {GrapevineError} */ (error);
      const status = isRefusal(error) ? "rejected" : "blocked";
      responses = request.map(() => ({
        status,
        why,
        isRepeat: mayHaveHappened || !isRefusal(error),
      }));
    }
    throwIfAborted(this.#signal);
    // A node has too little time for these groups. They stay due, and go again in smaller ones.
    const split = groupsOf(request.filter((_, index) => responses[index].too_large)).filter(
      (group) => splitBetweenBatches(group).length > 1,
    );
    for (const { length } of split)
      this.#maxGroupEdits = Math.min(this.#maxGroupEdits, Math.ceil(length / 4));
    const again = new Set(split.flat());
    const results = responses.flatMap((result, index) => {
      if (again.has(request[index])) return [];
      const edit = { ...request[index], ...(result.isRepeat && { mayHaveArrived: true }) };
      const rest = (!isMerged(result) && rests.get(edit.seq)) || [];
      return [edit, ...rest].map((edit) => ({ edit, result }));
    });
    const isQueueEmpty = await this.#database.write(TABLES, (tables) =>
      storeResults(tables, results),
    );
    const refused = request.filter(
      (edit, index) => !isMerged(responses[index]) && !again.has(edit),
    );
    if (refused.length) {
      const now = performance.now();
      const retryAt =
        Math.max(this.#retryAt, now + MIN_PAUSE_MS) + requestBytes(refused) / RETRY_BYTES_PER_MS;
      this.#retryAt = Math.min(retryAt, now + MAX_PAUSE_MS);
    }
    return { results, isQueueEmpty };
  }

  /** Sends the retained counts again after the cluster has lost writes. A node skips those it has. */
  async #repeatCounts() {
    for (;;) {
      const { cursor, next } = await this.#database.read(
        ["meta", "counts"],
        async ({ meta, counts }) => {
          const cursor = await meta.get("countCursor");
          return { cursor, next: cursor ? await counts.list({ from: cursor }, MAX_EDITS) : [] };
        },
      );
      if (!cursor) return;
      const counts = next.filter((edit) => isCount(edit) && !isExpired(edit));
      await this.#repeat(
        counts.map((count) => ({ ...count, state: "sent" })),
        0,
      );
      await this.#database.write(["meta"], ({ meta }) =>
        meta.put(next.length ? next[next.length - 1].seq + 1 : 0, "countCursor"),
      );
    }
  }

  /**
   * Sends the merged edits again that no download has followed. Otherwise the next download could
   * come from a node without them, and bring back older values. Returns true if any are retained.
   * @param {boolean} [all] Also sends those that a download has followed.
   */
  async repeatMerged(all) {
    const [unconfirmed, recent] = await this.#database.read(["meta"], ({ meta }) =>
      Promise.all([readUnconfirmed(meta), readRecent(meta)]),
    );
    await this.#repeat(recent, all ? 0 : recent.length - unconfirmed.length);
    return recent.length > 0;
  }

  /** @param {PendingEdit[]} recent @param {number} first The index of the first edit to send. */
  async #repeat(recent, first) {
    for (let start = first; start < recent.length;) {
      const request = fitting(groupsOf(recent.slice(start)), this.#size.bytes);
      let missing = request;
      try {
        const results = await this.#mergeAfter(recent.slice(0, start), request);
        missing = request.filter((_, index) => !isMerged(results[index]));
      } catch (error) {
        if (!isRefusal(error)) {
          await this.#requireBlocked(error, request);
          if (groupsOf(request).length > 1) continue;
        }
      }
      if (missing.length)
        await this.#database.write(["entities"], ({ entities }) => noteMissing(entities, missing));
      start += request.length;
    }
  }

  /** Records that the positions of the copy include all merged edits. */
  async noteDownload() {
    this.#heardAt = Date.now();
    if (!this.#awaitsDownload) return;
    this.#awaitsDownload = false;
    await this.#database.write(
      ["meta"],
      async ({ meta }) => {
        const last = (await readRecent(meta)).at(-1)?.id;
        if (!last) meta.delete("recent");
        else if (last !== (await meta.get("downloaded"))) meta.put(last, "downloaded");
      },
      "relaxed",
    );
  }

  /**
   * Merges `request` on a node that has the `recent` edits of the same entities.
   * @param {PendingEdit[]} recent
   * @param {PendingEdit[]} request
   */
  async #mergeAfter(recent, request) {
    const lastIds = new Map(recent.map((edit) => [entityOf(edit), edit.id]));
    const chained = request.map((edit) => {
      const last = isCount(edit) ? undefined : lastIds.get(entityOf(edit));
      const follows = last && isNewer(last, edit) ? undefined : last;
      if (follows) lastIds.set(entityOf(edit), edit.id);
      return { ...edit, follows };
    });
    const results = await this.#merge(chained);
    const behind = request.filter((_, index) => results[index].status === "behind");
    if (behind.length === 0) return results;
    let missing = splitLinked([...recent, ...behind])
      .filter((linked) => behind.includes(linked[linked.length - 1]))
      .flat()
      .filter((edit) => !behind.includes(edit))
      .filter(
        (edit) => !behind.some((old) => entityOf(old) === entityOf(edit) && isNewer(edit.id, old)),
      );
    const all = [...missing, ...behind];
    if (missing.length && fitting(groupsOf(all), INITIAL_BYTES).length < all.length) {
      // A needless conflict is better than a stall.
      await this.#merge(missing).catch((error) => this.#requireBlocked(error, missing));
      missing = [];
    }
    const rest = (await this.#merge([...missing, ...behind])).slice(missing.length);
    return results.map((result) =>
      result.status === "behind" ? { ...result, ...rest.shift() } : result,
    );
  }

  /** Returns the result of each edit. @param {PendingEdit[]} request @returns {Promise<Result[]>} */
  async #merge(request) {
    this.#awaitsDownload = true;
    const edits = request.map(requestForm);
    let attempts = 0;
    let sent = new Date();
    const json = {
      // Each attempt reads the clock. A node would take an old `now` for a slow clock, and give the
      // edits a later time than they have.
      get now() {
        attempts++;
        sent = new Date();
        return sent.toISOString();
      },
      edits,
    };
    const call = { json, repeatable: true, signal: this.#signal };
    /** @type {{ now: string, results: Result[] }} */
    const { now, results } = await this.#client.request("POST", "/v1/merge", call);
    throwIfAborted(this.#signal);
    this.#heardAt = Date.now();
    // The node has read its clock at some time between the request and the response.
    const [min, max] = [Date.now(), sent.getTime()].map((ms) => Date.parse(now) - ms);
    if (this.#clockOffsetMs < min || this.#clockOffsetMs > max) {
      const offsetMs = this.#clockOffsetMs < min ? min : max;
      this.#clockOffsetMs = offsetMs;
      await this.#database.write(
        ["meta"],
        ({ meta }) => meta.put(offsetMs, "clockOffset"),
        "relaxed",
      );
    }
    return attempts > 1 ? results.map((result) => ({ ...result, isRepeat: true })) : results;
  }
}

/**
 * True if the copy has made the edit `id` after `edit`, which was set aside then. In a request, it
 * must not come first: a node lets each edit replace the earlier ones.
 * @param {string} id
 * @param {PendingEdit} edit
 */
const isNewer = (id, edit) => id > edit.id && id.slice(0, 24) === edit.id.slice(0, 24);

/** True if a node will never accept the request. @param {unknown} error */
function isRefusal(error) {
  const { status, field } = /** @type {GrapevineError} */ (error);
  return [400, 403, 413, 422].includes(status) && field !== "Origin";
}
