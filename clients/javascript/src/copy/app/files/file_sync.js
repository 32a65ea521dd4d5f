// Runs the uploads and downloads of one store. It stops with the store, so it serves one user.

import { GrapevineError } from "../../../error.js";
import { formatJson, sleep } from "../../../util.js";
import { isObject } from "../../merge_patch.js";
import { withFolders } from "../folders.js";
import { cacheId, memberName, partSize, recordKey } from "./attachment.js";
import { Downloads } from "./downloads.js";
import { FileStore, isUnsent } from "./file_store.js";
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
  #downloads;
  #uploadLoop;
  #downloadLoop;
  #isConnected = true;
  /** @type {Promise<void> | undefined} */
  #nextTrim;

  /**
   * @param {Grapevine} client
   * @param {SyncedStore} records
   * @param {Database} database
   * @param {FileContext} context
   */
  constructor(client, records, database, context) {
    const store = new FileStore(database);
    const isAttached = async (/** @type {Attachment} */ attachment) => {
      const key = recordKey(attachment.file);
      // The record may only have left the filter.
      if (records.filter?.appliesTo({ collection: "maps", key })) return true;
      // The file may have moved. Or its record has died with the same node, and is set aside.
      const sources = await Promise.all([records.list("maps"), records.pending()]);
      return formatJson(sources).includes(memberName(attachment));
    };
    const events = { onStart: context.notify, onEnd: this.#onStep.bind(this) };
    const uploads = new Uploads(client, store, records.signal, isAttached);
    this.#records = records;
    this.#database = database;
    this.#store = store;
    this.#context = context;
    this.#downloads = new Downloads(client, store, records.signal, context.interests);
    this.#uploadLoop = new TransferLoop(store, uploads, events);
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
      if (!Array.isArray(message)) this.#refresh(id).catch(() => {});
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
    const isOpen = (/** @type {Upload} */ upload) =>
      isUnsent(upload) && !isRefusal(loop.errorOf(upload.id));
    while ((await this.#store.uploads()).some(isOpen)) {
      if (loop.outage) throw loop.outage;
      await sleep(FLUSH_PERIOD_MS, this.#records.signal);
    }
    await this.#refresh();
  }

  /** @param {string} [id] A file that the application needs anew. */
  interestsChanged(id) {
    if (id) this.#downloadLoop.reset(id);
    this.#downloadLoop.wake();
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
    if (this.#downloads.refetch(id)) this.#downloadLoop.wake();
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
    return uploads.map((upload) => ({
      key: recordKey(upload.attachment.file),
      attachment: upload.attachment,
      ...this.#uploadStatus(upload),
    }));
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
    return this.#store.trim(0, this.#context.interests);
  }

  /** The calls of one moment share one pass. If it fails, the next pass does its work. */
  trim() {
    this.#nextTrim ??= Promise.resolve().then(() => {
      this.#nextTrim = undefined;
      return this.#store.trim(this.#context.cacheBytes, this.#context.interests).catch(() => {});
    });
    return this.#nextTrim;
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
    const { entry, upload } = await this.#store.get(id);
    if (!entry) return this.#context.notify(id);
    if (upload ? upload.sentAt : entry.isComplete) await this.trim();
    await this.changed(id);
  }

  #updateConnection() {
    const isConnected = this.#records.state.isOnline && !this.#uploadLoop.isInterrupted;
    if (isConnected === this.#isConnected) return;
    this.#isConnected = isConnected;
    this.#context.notify();
  }

  /** @param {string} [id] */
  async #refresh(id) {
    const unsent = await this.unsent();
    const failedFiles = unsent.filter(({ state }) => state === "failed").length;
    const waitingFiles = unsent.length - failedFiles;
    const { state } = this.#records;
    if (state.waitingFiles !== waitingFiles || state.failedFiles !== failedFiles)
      this.#records.setState({ waitingFiles, failedFiles });
    // A discarded file must not wait for the end of the pause after its refusal.
    if (
      id &&
      isRefusal(this.#uploadLoop.errorOf(id)) &&
      !unsent.some(({ attachment }) => cacheId(attachment) === id)
    )
      this.#uploadLoop.reset(id);
    for (const loop of this.#loops) loop.wake();
    this.#context.notify(id);
  }
}
