// Moves files in one direction, one part at a time, so that records always get their share of a
// slow link. It chooses the next file, and pauses after errors.
//
// The loop has its transfers in memory. Before a step, it reads only those that have changed.

import { GrapevineError } from "../../../error.js";
import { sleep } from "../../../util.js";

/** @import { Attachment } from "../../../types.js" */
/** @import { FileStore } from "./file_store.js" */

/**
 * @typedef {object} Transfer
 * @property {string} id
 * @property {Attachment} attachment
 * @property {number} rank The lowest goes first.
 * @property {{ from: number, ms: number }} [pause] It begins at `from`, as `Date.now()`.
 */
/**
 * @typedef {object} Direction
 * @property {(ids?: string[]) => Promise<Transfer[]>} transfers Those among `ids`, or all.
 * @property {(transfer: Transfer) => Promise<void>} step Moves one part, or checks the file.
 */

const MIN_PAUSE_MS = 250;
const MAX_PAUSE_MS = 15_000;
/** Each new try after a refusal can cost a whole part on a metered link. */
const MIN_REFUSAL_PAUSE_MS = 10_000;
const MAX_REFUSAL_PAUSE_MS = 600_000;
/** With more files whose parts have not reached the node, each is polled less often. */
const POLLS_PER_PAUSE = 30;
/** While another tab works on a file, this one looks again after this time. */
const CLAIM_POLL_MS = 1_000;
/** After so many errors in a row, other files go first: a firewall may block just this one. */
const TRIES_PER_TURN = 3;
/** A tab can end before it has announced a change. So all transfers are read again after this time. */
const READ_ALL_AFTER_MS = 60_000;

/** True if a repeat would soon give the same error. @param {unknown} error */
export function isRefusal(error) {
  if (!(error instanceof GrapevineError)) return false;
  return (
    ["corrupt", "blocked"].includes(error.kind) || [400, 403, 409, 413, 422].includes(error.status)
  );
}

export class TransferLoop {
  #store;
  #direction;
  #events;
  /** @type {Map<string, Transfer>} */
  #transfers = new Map();
  /** The ids that must be read again. Without it, all must. @type {Set<string> | undefined} */
  #changed;
  #readAllAt = 0;
  /** @type {Map<string, { error: Error, count: number, retryAt: number }>} */
  #failures = new Map();
  /** The errors in a row that concern all files, such as a missing network. */
  #outages = 0;
  /** @type {Error | undefined} */
  #lastError;
  #resumeAt = 0;
  #pause = new AbortController();

  /**
   * @param {FileStore} store
   * @param {Direction} direction
   * @param {{ onStart: (id: string) => void, onEnd: (id: string) => Promise<void> }} events
   */
  constructor(store, direction, events) {
    this.#store = store;
    this.#direction = direction;
    this.#events = events;
  }

  /** Returns the error of the last step, if it failed. @param {string} id */
  errorOf(id) {
    return this.#failures.get(id)?.error;
  }

  get isInterrupted() {
    return this.#outages > 0;
  }

  /** The last error, if several steps in a row have not reached a node. */
  get outage() {
    return this.#outages > TRIES_PER_TURN ? this.#lastError : undefined;
  }

  /** Forgets all errors, so that each file gets a new try. */
  restart() {
    this.#failures.clear();
    this.#outages = 0;
    this.retry();
  }

  /** Call it when a transfer has begun, changed or ended. @param {string} [id] Without it, any may have. */
  changed(id) {
    if (id) this.#changed?.add(id);
    else this.#changed = undefined;
    this.#wake();
  }

  #wake() {
    this.#pause.abort();
  }

  /** Call it when a node can be reached again. */
  resume() {
    if (!this.isInterrupted) return;
    this.#resumeAt = 0;
    this.#wake();
  }

  /** Ends all pauses. */
  retry() {
    for (const failure of this.#failures.values()) failure.retryAt = 0;
    this.#resumeAt = 0;
    this.#wake();
  }

  /** Forgets the last error of a file. @param {string} id */
  reset(id) {
    this.#failures.delete(id);
  }

  /** @param {AbortSignal} signal */
  async run(signal) {
    signal.addEventListener("abort", () => this.#wake());
    while (!signal.aborted) {
      this.#pause = new AbortController();
      // A storage that fails here fails for the records too, and the copy's state reports that.
      const pauseMs = await this.#next().catch(() => MAX_PAUSE_MS);
      if (pauseMs > 0)
        await sleep(Math.min(pauseMs, MAX_REFUSAL_PAUSE_MS), this.#pause.signal).catch(() => {});
    }
  }

  /** Makes a step if it can. Returns the pause until the next one. */
  async #next() {
    const now = performance.now();
    if (now < this.#resumeAt) return this.#resumeAt - now;
    await this.#readChanged();
    /** @type {Set<string>} */
    const claimed = new Set();
    for (;;) {
      const { transfer, pauseMs } = this.#choose(now, claimed);
      if (!transfer) return claimed.size ? Math.min(pauseMs, CLAIM_POLL_MS) : pauseMs;
      this.#changed?.add(transfer.id);
      if (await this.#step(transfer)) return 0;
      claimed.add(transfer.id);
    }
  }

  async #readChanged() {
    const isOld = performance.now() >= this.#readAllAt;
    const ids = this.#changed && !isOld ? [...this.#changed] : undefined;
    if (ids?.length === 0) return;
    if (!ids) this.#readAllAt = performance.now() + READ_ALL_AFTER_MS;
    this.#changed = new Set();
    const current = await this.#direction.transfers(ids).catch((error) => {
      this.#changed = undefined;
      throw error;
    });
    // A transfer that goes on keeps its position, so that a file is finished before the next begins.
    const ended = new Set(ids ?? this.#transfers.keys());
    if (!ids) this.#transfers.clear();
    for (const transfer of current) {
      this.#transfers.set(transfer.id, transfer);
      ended.delete(transfer.id);
    }
    for (const id of ended) {
      this.#transfers.delete(id);
      this.reset(id);
    }
  }

  /**
   * Returns the first transfer that is due, or else the time until one is.
   * @param {number} now
   * @param {Set<string>} claimed Another tab works on these.
   */
  #choose(now, claimed) {
    const date = Date.now();
    /** @type {Transfer | undefined} */
    let first;
    let firstTurn = Infinity;
    let pauseMs = Infinity;
    for (const transfer of this.#transfers.values()) {
      const { id, rank, pause } = transfer;
      const failure = this.#failures.get(id);
      // The clock may have been set back.
      const restMs = pause ? pause.ms - Math.abs(date - pause.from) : 0;
      const delayMs = Math.max(failure ? failure.retryAt - now : 0, restMs);
      if (delayMs > 0) pauseMs = Math.min(pauseMs, delayMs);
      if (delayMs > 0 || claimed.has(id)) continue;
      const turn = Math.floor((failure?.count ?? 0) / TRIES_PER_TURN);
      if (first && (turn - firstTurn || rank - first.rank) >= 0) continue;
      first = transfer;
      firstTurn = turn;
    }
    return { transfer: first, pauseMs };
  }

  /** Returns false if another tab works on the file. @param {Transfer} transfer */
  async #step(transfer) {
    const { id, attachment } = transfer;
    try {
      if (!(await this.#store.claim(attachment))) return false;
      this.#events.onStart(id);
      await this.#direction.step(transfer).finally(() => this.#store.release(id));
      this.#outages = 0;
      this.reset(id);
    } catch (error) {
      this.#fail(id, /** @type {Error} */ (error));
    }
    await this.#events.onEnd(id);
    return true;
  }

  /** @param {string} id @param {Error} error */
  #fail(id, error) {
    const { kind } = /** @type {GrapevineError} */ (error);
    const last = this.#failures.get(id);
    const count = last && isRefusal(last.error) === isRefusal(error) ? last.count : 0;
    const backoff = (/** @type {number} */ tries, min = MIN_PAUSE_MS, max = MAX_PAUSE_MS) =>
      Math.min(min * 2 ** tries, max);
    const failure = { error, count: count + 1, retryAt: performance.now() };
    this.#failures.set(id, failure);
    if (kind !== "not-found" && !isRefusal(error)) {
      this.#lastError = error;
      this.#resumeAt = performance.now() + backoff(this.#outages++);
      return;
    }
    this.#outages = 0;
    if (kind === "not-found")
      failure.retryAt += backoff(count) * Math.ceil(this.#failures.size / POLLS_PER_PAUSE);
    else if (kind === "corrupt") failure.retryAt = Infinity;
    else
      failure.retryAt +=
        backoff(count, MIN_REFUSAL_PAUSE_MS, MAX_REFUSAL_PAUSE_MS) * this.#failures.size;
  }
}
