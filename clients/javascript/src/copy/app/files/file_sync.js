// Runs the uploads and downloads of one store. It stops with the store, so it serves one user.

import { GrapevineError } from "../../../error.js";
import { sleep } from "../../../util.js";
import { isObject } from "../../merge_patch.js";
import { withFolders } from "../folders.js";
import { cacheId, partSize, recordKey } from "./attachment.js";
import { CacheLimit } from "./cache_limit.js";
import { Downloads } from "./downloads.js";
import { FileStore, isUnsent } from "./file_store.js";
import { References } from "./references.js";
import { isRefusal, TransferLoop } from "./transfer_loop.js";
import { Uploads } from "./uploads.js";

/** @import { Grapevine } from "../../../grapevine.js" */
/** @import { Attachment, FileStatus, UnsentFile } from "../../../types.js" */
/** @import { Database } from "../../database.js" */
/** @import { SyncedStore } from "../../synced_store.js" */
/** @import { Interests } from "./downloads.js" */
/** @import { Upload } from "./file_store.js" */

/**
 * @typedef {object} FileContext
 * @property {Interests} interests
 * @property {number} cacheBytes
 * @property {(id?: string) => void} notify Without an id, any file may have changed.
 */

/** `flush` looks at the uploads at this period, because another tab may be sending them. */
const FLUSH_PERIOD_MS = 100;

export class FileSync {
  #records;
  #database;
  #store;
  #context;
  #cache;
  #uploads;
  #downloads;
  #uploadLoop;
  #downloadLoop;
  #isConnected = true;

  /**
   * @param {Grapevine} client
   * @param {SyncedStore} records
   * @param {Database} database
   * @param {FileContext} context
   */
  constructor(client, records, database, context) {
    const store = new FileStore(database);
    const references = new References(records);
    const isAttached = references.has.bind(references);
    const events = { onStart: context.notify, onEnd: this.#onStep.bind(this) };
    this.#records = records;
    this.#database = database;
    this.#store = store;
    this.#context = context;
    this.#cache = new CacheLimit(store, context.cacheBytes, context.interests);
    this.#uploads = new Uploads(client, store, records.signal, isAttached, () => this.#count());
    this.#downloads = new Downloads(client, store, records.signal, context.interests);
    this.#uploadLoop = new TransferLoop(store, this.#uploads, events);
    this.#downloadLoop = new TransferLoop(store, this.#downloads, events);
  }

  /**
   * @param {(collection: string, key: string) => boolean} allows The keys that the user may read.
   */
  async start(allows) {
    const { signal } = this.#records;
    const { onMessage } = this.#database;
    this.#database.onMessage = (message) => {
      const id = isObject(message) && typeof message.file === "string" ? message.file : undefined;
      if (!id) onMessage?.(message);
      if (!Array.isArray(message)) this.#onMessage(id).catch(() => {});
    };
    let { isOnline } = this.#records.state;
    this.#records.addEventListener("state", () => {
      if (isOnline === this.#records.state.isOnline) return;
      isOnline = !isOnline;
      if (isOnline) for (const loop of this.#loops) loop.resume();
      this.#updateConnection();
    });
    signal.addEventListener("abort", () => this.#context.notify());
    // The copy must open also on a full disk, or while another tab signs out.
    await this.#database
      .read(["meta"], ({ meta }) => withFolders(meta, allows))
      .then((mayRead) => this.#store.removeCached(({ file }) => !mayRead("kv", file)))
      .catch(() => {});
    if (signal.aborted) return this.#context.notify();
    await this.#refresh().catch((error) => signal.aborted || Promise.reject(error));
    for (const loop of this.#loops) loop.run(signal);
  }

  get #loops() {
    return [this.#uploadLoop, this.#downloadLoop];
  }

  /** Ends all pauses, also those after a refusal. */
  retry() {
    for (const loop of this.#loops) loop.retry();
  }

  /** Waits until each file is sent, or refused anew. Rejects if the line to the nodes fails. */
  async flush() {
    const loop = this.#uploadLoop;
    loop.restart();
    await this.#refresh();
    while ([...this.#uploads.unsent.keys()].some((id) => !isRefusal(loop.errorOf(id)))) {
      if (loop.outage) throw loop.outage;
      await sleep(FLUSH_PERIOD_MS, this.#records.signal);
    }
    await this.#refresh();
  }

  /** @param {string} [id] A file that the application needs anew. Without it, any may be needed. */
  interestsChanged(id) {
    if (id) this.#downloadLoop.reset(id);
    this.#downloadLoop.changed(id);
  }

  /** Call it when a file is no longer in use. @param {Attachment} attachment */
  release(attachment) {
    const id = cacheId(attachment);
    this.#downloadLoop.changed(id);
    this.#cache.count(id, attachment.size);
    this.#cache.trim();
  }

  /** Tells all tabs that a file has changed. @param {string} id */
  async changed(id) {
    if (this.#records.signal.aborted) return;
    this.#database.broadcast({ file: id });
    await this.#refresh(id);
  }

  /** @param {Attachment} attachment @returns {Promise<FileStatus & { hasContent?: boolean }>} */
  async status(attachment) {
    const id = cacheId(attachment);
    const { entry, upload } = await this.#store.get(id);
    if (upload && isUnsent(upload))
      return { ...this.#uploadStatus(upload, Boolean(entry?.claim)), hasContent: true };
    const transferredBytes = entry?.bytes ?? 0;
    if (entry?.isComplete) return { state: "here", transferredBytes, hasContent: true };
    if (this.#downloads.refetch(id)) this.#downloadLoop.changed(id);
    const error = this.#downloadLoop.errorOf(id);
    const isWaiting = !error || (error instanceof GrapevineError && !isRefusal(error));
    if (isWaiting) return { state: "on_its_way", transferredBytes };
    return { state: "failed", transferredBytes, error };
  }

  /** @param {Attachment} attachment */
  read(attachment) {
    return this.#store.read(attachment);
  }

  /** @returns {Promise<UnsentFile[]>} */
  async unsent() {
    const uploads = (await this.#store.uploads()).filter(isUnsent);
    return uploads.map((upload) => this.#unsentFile(upload));
  }

  /** Like `unsent`, from memory. It lacks what another tab has not announced yet. */
  knownUnsent() {
    return [...this.#uploads.unsent.values()].map((upload) => this.#unsentFile(upload));
  }

  /** @param {Upload} upload @returns {UnsentFile} */
  #unsentFile(upload) {
    const { attachment } = upload;
    return { key: recordKey(attachment.file), attachment, ...this.#uploadStatus(upload) };
  }

  /** @param {Attachment} attachment */
  async discard(attachment) {
    await this.#store.discard(cacheId(attachment));
    await this.changed(cacheId(attachment));
  }

  /** Removes cached files. @param {(file: string) => boolean} isUnwanted */
  async evict(isUnwanted) {
    await this.#store.removeCached(({ file }) => isUnwanted(file));
    this.#context.notify();
  }

  /** Evicts all files that a node has, except those in use. */
  freeSpace() {
    return this.#cache.evictTo(0);
  }

  /** @param {Upload} upload @returns {FileStatus} */
  #uploadStatus({ id, attachment: { size }, missing, refusal }, isClaimed = false) {
    const transferredBytes = missing.reduce((rest, index) => rest - partSize(size, index), size);
    if (refusal)
      return {
        state: "failed",
        transferredBytes,
        error: new GrapevineError(refusal.message, refusal),
      };
    if (this.#isConnected && (isClaimed || transferredBytes > 0))
      return { state: "uploading", transferredBytes };
    return { state: "waiting", transferredBytes, error: this.#uploadLoop.errorOf(id) };
  }

  /** @param {string} id */
  async #onStep(id) {
    this.#updateConnection();
    const { entry, upload } = await this.#countCached(id);
    if (!entry) return this.#context.notify(id);
    if (upload ? upload.sentAt : entry.isComplete) await this.#cache.trim();
    await this.changed(id);
  }

  /** Another tab has changed a file. That tab trims the cache, because it may use the file. @param {string} [id] */
  async #onMessage(id) {
    await Promise.all([this.#refresh(id), id && this.#countCached(id)]);
  }

  /** Returns what the store has of a file. @param {string} id */
  async #countCached(id) {
    const { entry, upload } = await this.#store.get(id);
    if (entry && !(upload && isUnsent(upload))) this.#cache.count(id, entry.bytes);
    return { entry, upload };
  }

  #updateConnection() {
    const isConnected = this.#records.state.isOnline && !this.#uploadLoop.isInterrupted;
    if (isConnected === this.#isConnected) return;
    this.#isConnected = isConnected;
    this.#context.notify();
  }

  /** @param {string} [id] Without it, any file may have changed. */
  async #refresh(id) {
    await this.#uploads.read(id ? [id] : undefined);
    // A discarded file must not wait for the end of the pause after its refusal.
    if (id && isRefusal(this.#uploadLoop.errorOf(id)) && !this.#uploads.unsent.has(id))
      this.#uploadLoop.reset(id);
    for (const loop of this.#loops) loop.changed(id);
    this.#context.notify(id);
  }

  #count() {
    const failedFiles = this.#uploads.failed.size;
    const waitingFiles = this.#uploads.unsent.size - failedFiles;
    const { state } = this.#records;
    if (state.waitingFiles !== waitingFiles || state.failedFiles !== failedFiles)
      this.#records.setState({ waitingFiles, failedFiles });
  }
}
