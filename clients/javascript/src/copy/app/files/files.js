// The files of a copy. It remembers which ones the application needs, across tokens and users.

import { hasBinaryBlobs } from "../../../platform.js";
import { setBounded } from "../../../util.js";
import { isSame } from "../../merge_patch.js";
import { cacheId, parseAttachment, sizeError, sizeOf, splitFile } from "./attachment.js";
import { cacheCost } from "./cache_limit.js";
import { addUpload, FILE_TABLES } from "./file_store.js";
import { FileSync } from "./file_sync.js";
import { LiveFile } from "./live_file.js";

/** @import { Attachment, CopyOptions } from "../../../types.js" */
/** @import { Database } from "../../database.js" */
/** @import { SideWrite, SyncedStore } from "../../synced_store.js" */
/** @import { Session } from "../session.js" */

/** `attach` and `blob` have the whole file in memory. */
const MAX_FILE_BYTES = 256 * 2 ** 20;
const CACHE_BYTES = 256 * 2 ** 20;
const MAX_UNSENT_FILES = 10_000;

export class Files {
  #session;
  #maxFileBytes;
  #cacheBytes;
  /** @type {FileSync | undefined} */
  #sync;
  /** @type {import("./downloads.js").Interests} */
  #interests = { inUse: new Map(), ahead: new Map() };
  /** @type {Map<string, Set<() => void>>} */
  #observers = new Map();
  /** The files of each call of `prefetch`. @type {Map<object, Attachment[]>} */
  #prefetches = new Map();
  /** @type {Map<string, LiveFile>} */
  #liveFiles = new Map();

  /** @param {Session} session @param {CopyOptions} options */
  constructor(session, { maxFileBytes = MAX_FILE_BYTES, fileCacheBytes = CACHE_BYTES }) {
    if (!(maxFileBytes >= 0 && fileCacheBytes >= 0))
      throw new RangeError("maxFileBytes and fileCacheBytes must be numbers from 0");
    this.#session = session;
    this.#maxFileBytes = maxFileBytes;
    this.#cacheBytes = fileCacheBytes;
  }

  /**
   * Continues with a new store.
   * @param {SyncedStore} store
   * @param {Database} database
   * @param {(collection: string, key: string) => boolean} allows
   */
  open(store, database, allows) {
    const notify = (/** @type {string | undefined} */ id) => {
      for (const observers of id ? [this.#observers.get(id) ?? []] : this.#observers.values())
        for (const observer of observers) observer();
    };
    const context = { interests: this.#interests, cacheBytes: this.#cacheBytes, notify };
    this.#sync = new FileSync(this.#session.client, store, database, context);
    return this.#sync.start(allows);
  }

  /** Returns the files of the current user. */
  async current() {
    await this.#session.ready;
    if (!this.#sync || this.#session.isStopped) throw new Error("the copy is closed");
    return this.#sync;
  }

  /** Removes the cached files with some keys. @param {(file: string) => boolean} isUnwanted */
  evict(isUnwanted) {
    return this.#sync?.evict(isUnwanted);
  }

  retry() {
    this.#sync?.retry();
  }

  /**
   * @param {string} key Of the record.
   * @param {Blob | Uint8Array} content
   * @param {{ name?: string, type?: string }} options
   * @param {(attachment: Attachment, write: SideWrite) => Promise<void>} editRecord
   */
  async attach(key, content, options, editRecord) {
    if (!(content instanceof Uint8Array || (hasBinaryBlobs() && content instanceof Blob)))
      throw new TypeError(
        "the file must be a Uint8Array, or outside React Native a Blob or a File",
      );
    const error = sizeError(sizeOf(content), this.#maxFileBytes);
    if (error) throw error;
    const { state } = await this.#session.writableStore();
    if (state.waitingFiles + state.failedFiles >= MAX_UNSENT_FILES)
      throw new RangeError(`${MAX_UNSENT_FILES} files are not sent: send or discard some first`);
    const { attachment, parts } = await splitFile(key, content, options);
    /** @type {SideWrite["run"]} */
    const run = (tables) => addUpload(tables, attachment, parts);
    const write = () => editRecord(attachment, { tables: FILE_TABLES, run });
    await write().catch(async (error) => {
      if (error?.name !== "QuotaExceededError") throw error;
      // The disk is full. Cached files can be fetched again, but this one cannot.
      await this.#sync?.freeSpace();
      await write();
    });
    await this.#sync?.changed(cacheId(attachment));
    return attachment;
  }

  /** Returns the same object for the same file. @param {unknown} value From a record. */
  live(value) {
    const attachment = parseAttachment(value);
    const key = attachment ? `${cacheId(attachment)} ${attachment.type}` : "";
    const source = attachment
      ? (sizeError(attachment.size, this.#maxFileBytes) ?? attachment)
      : new TypeError("the value does not describe a file");
    const file = this.#liveFiles.get(key) ?? new LiveFile(this.#session, source);
    setBounded(this.#liveFiles, key, file);
    return file;
  }

  /**
   * Fetches a file, and protects it from eviction. Returns the function that ends this.
   * @param {Attachment} attachment
   * @param {() => void} observer Is called when the status of the file may have changed.
   */
  use(attachment, observer) {
    const id = cacheId(attachment);
    const observers = this.#observers.get(id) ?? new Set();
    this.#observers.set(id, observers.add(observer));
    this.#interests.inUse.set(id, attachment);
    this.#sync?.interestsChanged(id);
    return () => {
      observers.delete(observer);
      if (observers.size > 0) return;
      this.#observers.delete(id);
      this.#interests.inUse.delete(id);
      this.#sync?.release(attachment);
    };
  }

  /**
   * Replaces the files that are fetched ahead for `owner`. Only those that fit the cache are.
   * @param {object} owner
   * @param {Attachment[]} [attachments]
   */
  prefetch(owner, attachments) {
    if (attachments) this.#prefetches.set(owner, attachments);
    else this.#prefetches.delete(owner);
    const { ahead } = this.#interests;
    const before = [...ahead.keys()];
    ahead.clear();
    let freeBytes = this.#cacheBytes;
    for (const attachment of [...this.#prefetches.values()].flat()) {
      const id = cacheId(attachment);
      const cost = cacheCost(attachment.size);
      if (ahead.has(id) || cost > freeBytes || attachment.size > this.#maxFileBytes) continue;
      ahead.set(id, attachment);
      freeBytes -= cost;
    }
    // Most changes of a record leave its files as they are.
    if (!isSame(before, [...ahead.keys()])) this.#sync?.interestsChanged();
  }
}
