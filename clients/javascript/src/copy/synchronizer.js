// Runs the synchronizations of a store, one after the other. Each uploads, and then downloads.

import { GrapevineError } from "../error.js";
import { throwIfAborted } from "../platform.js";
import { sleep } from "../util.js";
import { POLLED } from "./state.js";
import { download, Uploader } from "./sync/index.js";
import { runSyncLoop } from "./sync_loop.js";
import { confirmOldGuards } from "./v0_8.js";

/** @import { CopyChange, CopyState } from "../types.js" */
/** @import { Access, Scope } from "./scopes.js" */
/** @import { EditResult } from "./sync/results.js" */

/**
 * @typedef {object} SyncContext
 * @property {import("../grapevine.js").Grapevine} client
 * @property {import("./database.js").Database} database
 * @property {AbortSignal} signal
 * @property {Scope[]} scopes
 * @property {Access} access
 * @property {import("./app/folders.js").Folders} [folders]
 * @property {number} maxEditBytes
 * @property {Promise<unknown>} [downloadAfter]
 * @property {() => CopyState} getState
 * @property {(changes: Partial<CopyState>) => void} setState
 * @property {(changes?: CopyChange[]) => Promise<void>} onChange
 * @property {(results: EditResult[]) => Promise<void>} onSent
 * @property {() => void} onPartial Nothing tells what has changed in a collection that is not copied.
 */

export class Synchronizer {
  #context;
  #downloadAfter;
  /** @type {Uploader | undefined} */
  uploader;
  /** @type {Promise<void> | undefined} */
  #running;
  /** The next synchronization. It begins when the running one has ended. @type {Promise<void> | undefined} */
  #queued;
  /** @type {Promise<void> | undefined} */
  #delay;
  /** @type {Promise<void> | undefined} */
  #guardCheck;
  /** True if the last synchronization has failed, and no page has arrived since. */
  hasFailed = false;
  /** Asks the loop for a synchronization. */
  soon = () => {};
  /** Ends the wait for `downloadAfter`. */
  startDownloads = () => {};

  /** @param {SyncContext} context */
  constructor(context) {
    this.#context = context;
    this.#downloadAfter = new Promise((resolve, reject) => {
      this.startDownloads = () => resolve(undefined);
      Promise.resolve(context.downloadAfter).then(resolve, reject);
    });
    this.#downloadAfter.catch(() => {});
  }

  startLoop() {
    const { client, scopes, signal, getState } = this.#context;
    const sync = () => this.run().then(() => !POLLED.some((name) => getState()[name]));
    if (!signal.aborted) this.soon = runSyncLoop(client, scopes, sync, signal);
  }

  /** Sends the edits that wait: at once, or with the delayed ones after `delayMs`. */
  send(delayMs = 0) {
    if (delayMs > 0) this.#delay ??= this.#sendAfter(delayMs).catch(() => {});
    else if (this.#context.getState().isOnline) this.run().catch(() => {});
    else this.soon();
  }

  /** @param {number} delayMs */
  async #sendAfter(delayMs) {
    await sleep(delayMs, this.#context.signal);
    this.#delay = undefined;
    this.uploader?.endDelay();
    this.send();
  }

  /** Resolves after a synchronization that begins now or later. */
  run() {
    this.#queued ??= Promise.resolve(this.#running)
      .catch(() => {})
      .then(() => {
        [this.#running, this.#queued] = [this.#queued, undefined];
        return this.#sync();
      });
    return this.#queued;
  }

  /** @returns {Promise<void>} */
  async #sync(mayEndSession = true) {
    const { client, signal, getState, setState } = this.#context;
    try {
      const partial = await this.#exchange();
      if (partial.length) this.#context.onPartial();
      setState({ isOnline: true, error: undefined, partial, syncedAt: new Date().toISOString() });
    } catch (cause) {
      if (signal.aborted) return;
      const error = /** @type {GrapevineError} */ (cause);
      // The node with the last writes may never return. The copy sends its own edits again.
      if (error.kind === "behind" && error.field === "Grapevine-Token" && mayEndSession) {
        client.newSession();
        return this.#sync(false);
      }
      // The loop must begin to retry. Its stream may still be open, and then nothing wakes it.
      if (!getState().error) this.soon();
      this.hasFailed = true;
      const hasResponse = cause instanceof GrapevineError && error.kind !== "unreachable";
      const isDiskFull = error.name === "QuotaExceededError";
      setState({ isOnline: isDiskFull ? getState().isOnline : hasResponse, error });
      throw error;
    }
  }

  /** Returns the collections that are too large for the copy. */
  async #exchange() {
    const { client, database, signal, scopes, folders, getState, onSent } = this.#context;
    throwIfAborted(signal);
    this.uploader ??= new Uploader(client, database, signal, this.#context.maxEditBytes);
    const { uploader } = this;
    await this.#context.access.verify();
    throwIfAborted(signal);
    await uploader.sendAll(getState().isOnline, onSent, true);
    const upload = () => uploader.sendAll(getState().isOnline, onSent);
    await this.#downloadAfter;
    /** @type {Promise<boolean> | undefined} */
    let repetition;
    const repeat = () => {
      repetition ??= uploader.repeatMerged(true);
      return repetition;
    };
    const onChange = (/** @type {CopyChange[] | undefined} */ changes) => {
      this.hasFailed = false;
      return this.#context.onChange(changes);
    };
    const downloadScope = (/** @type {Scope} */ scope) =>
      download({ client, database, signal, upload, repeat, onChange }, scope);
    const own = scopes.map(downloadScope);
    const followed = folders?.sync(downloadScope);
    // If one fails, the others must not store an old page during the next upload.
    await Promise.allSettled([...own, followed]);
    const fits = await Promise.all(own);
    await followed;
    this.hasFailed = false;
    await uploader.noteDownload();
    this.#guardCheck ??= confirmOldGuards(client, database, signal);
    await this.#guardCheck;
    return [...new Set(scopes.flatMap(({ collection }, index) => (fits[index] ? [] : collection)))];
  }
}
