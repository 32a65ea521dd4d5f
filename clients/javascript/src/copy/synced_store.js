// One database that follows the cluster. It knows no users: see `app/local_copy.js`.

import { GrapevineError } from "../error.js";
import { throwIfAborted } from "../platform.js";
import { sleep, uuid } from "../util.js";
import {
  editsOf,
  MEMBER_SEPARATOR,
  prefixRange,
  rangeOf,
  rowKey,
  withMembers,
} from "./database.js";
import { applyEdits, checkEdit } from "./edits.js";
import { deferredKeys, readProgress } from "./progress.js";
import { changesOf, groupBy, isMerged, setAsideChanges, statusOf } from "./queue.js";
import { rowWriter } from "./rows.js";
import { runSyncLoop } from "./sync_loop.js";
import { pathsOf } from "./versions.js";

/** @import { CopyFilter } from "./app/copy_filter.js" */
/** @import { FolderContext, Folders } from "./app/folders.js" */
/** @import { Database } from "./database.js" */
/** @import { Grapevine } from "../grapevine.js" */
/** @import { CopyChange, CopyOptions, CopyState, CopyValue, Edit } from "../types.js" */
/** @import { PendingChange, PendingEdit, PendingStatus, ReadValue, Refusal } from "../types.js" */

/**
 * @typedef {object} Access The rights of the access token.
 * @property {string} id Differs if the readable keys differ. Empty if all are readable.
 * @property {(collection: string, key: string) => boolean} allows
 * @property {(collection: string) => { prefixes: string[], keys: string[] }} rangesIn What it reads.
 * @property {() => Promise<void>} verify Runs before each synchronization.
 */

/**
 * @typedef {(tables: Record<string, import("./storage/interface.js").Table<unknown>>,
 *   waiting: Promise<PendingEdit[]>) => Promise<unknown[]>} RowReader
 */

/**
 * @typedef {object} SideWrite More writes in the transaction of an edit.
 * @property {string[]} tables
 * @property {(tables: Record<string, import("./database.js").Table>) => unknown} run
 */

/** @typedef {() => Promise<typeof import("./sync/index.js")>} LoadSync */
/** @typedef {CopyOptions & { loadSync: LoadSync, filter?: CopyFilter,
 * createFolders?: (context: FolderContext) => Folders }} StoreOptions */

/** Maximum number of edits that wait or were refused. None is dropped: new ones are refused. */
const MAX_UNSENT_EDITS = 100_000;
/** The default of a node's `max_body_bytes`. */
const MAX_EDIT_BYTES = 8 * 1_024 * 1_024;
/** Another tab has this time to send its own edits. */
const TAKEOVER_MS = 3_000;
export const COLLECTIONS = ["contacts", "counters", "kv", "maps", "sets"];
/** @type {Access} */
export const FULL_ACCESS = {
  id: "",
  allows: () => true,
  rangesIn: () => ({ prefixes: [""], keys: [] }),
  verify: async () => {},
};

/** The data and the edits behind a `LocalCopy`, which describes the events and the methods. */
export class SyncedStore extends EventTarget {
  #client;
  #database;
  #collections;
  #scopes;
  #access;
  #downloadAfter;
  #startDownloads = () => {};
  /** True if the last synchronization has failed, and no page has arrived since. */
  #hasFailed = false;
  #maxEditBytes;
  #loadSync;
  /** @type {import("./sync/upload.js").Uploader | undefined} */
  #uploader;
  /** Ends the synchronization. */
  #stopping = new AbortController();
  #isClosed = false;
  /** @type {Promise<void> | undefined} */
  #running;
  /**
   * The next synchronization. It begins when the running one has ended.
   * @type {Promise<void> | undefined}
   */
  #queued;
  /** @type {Promise<void> | undefined} */
  #delay;
  /** @type {Promise<boolean> | undefined} */
  #persistence;
  #syncSoon = () => {};
  /** @type {Promise<void> | undefined} */
  #takeover;
  /** @type {CopyState} */
  state = {
    isOnline: true,
    isBehind: false,
    deferred: 0,
    tooLarge: [],
    complete: [],
    partial: [],
    waiting: 0,
    refused: 0,
    setAside: 0,
    waitingFiles: 0,
    failedFiles: 0,
    folders: {},
  };

  /** @param {Grapevine} client @param {Database} database @param {StoreOptions} options */
  constructor(client, database, options, access = FULL_ACCESS) {
    super();
    const { collections = COLLECTIONS, prefix = "", maxEntities = Infinity } = options;
    const prefixes = [...new Set([prefix].flat())].filter(
      (one, _, all) => !all.some((other) => one !== other && one.startsWith(other)),
    );
    this.#client = client;
    this.#database = database;
    this.#maxEditBytes = options.maxEditBytes ?? MAX_EDIT_BYTES;
    this.#loadSync = options.loadSync;
    this.#collections = collections;
    this.#access = access;
    this.filter = options.filter;
    this.#scopes = collections.flatMap((collection) =>
      prefixes.map((prefix) => ({
        collection,
        prefix,
        maxEntities,
        access,
        filter: this.filter?.forScope(collection, prefix),
      })),
    );
    /** Only the copy of an application follows folders. */
    this.folders = options.createFolders?.({
      client,
      database,
      signal: this.signal,
      collections,
      isOwn: (collection, key) => this.#hasPrefixOf(key) && access.allows(collection, key),
      onChange: (changes) => this.#changed(changes),
      syncSoon: () => this.#syncSoon(),
      retryRefused: () => {
        this.#uploader?.endPause();
        this.#syncSoon();
      },
    });
    this.#downloadAfter = new Promise((resolve, reject) => {
      this.#startDownloads = () => resolve(undefined);
      Promise.resolve(options.downloadAfter).then(resolve, reject);
    });
    this.#downloadAfter.catch(() => {});
    database.onMessage = (data) => {
      this.#emit("rows", Array.isArray(data) ? data : undefined);
      this.#count().then(() => this.#emit("change"));
      this.#takeover ??= this.#takeOverEdits().catch(() => {});
    };
    // Another tab deletes the copy.
    database.onClose = () => this.close();
  }

  /** @returns {import("./storage/interface.js").Database<unknown>} */
  get database() {
    return this.#database;
  }

  /** @param {unknown} [opening] A promise of other work, which the first sync must not delay. */
  async start(opening) {
    await Promise.all([this.#count(), opening]);
    const { signal } = this.#stopping;
    // No event says that a refusal has ended, that missing writes have come, or that a line is good.
    const sync = () =>
      this.#queueSync().then(
        () => !this.state.refused && !this.state.isBehind && !this.state.deferred,
      );
    if (!signal.aborted) this.#syncSoon = runSyncLoop(this.#client, this.#scopes, sync, signal);
  }

  /** Is aborted when the store stops. */
  get signal() {
    return this.#stopping.signal;
  }

  /** For the parts of the state that the store does not know itself. @param {Partial<CopyState>} changes */
  setState(changes) {
    this.#set(changes);
  }

  /** True if an entity that the copy lacks is absent, and not only unknown. @param {string} collection */
  isComplete(collection, prefix = "") {
    if (this.folders?.isLoading(prefix)) return false;
    const { complete, partial, deferred, syncedAt } = this.state;
    // A prefix that the user may not read is never downloaded, but is empty for this user.
    const hasEnded = complete.includes(collection) || Boolean(syncedAt);
    return hasEnded && !partial.includes(collection) && !deferred;
  }

  /** Waits for the end of the first download, or for the first request that fails. @param {string} collection */
  async whenDownloaded(collection, prefix = "") {
    const { signal } = this;
    const hasEnded = () =>
      this.#hasFailed ||
      ((this.state.complete.includes(collection) || this.state.syncedAt) &&
        !this.folders?.isLoading(prefix));
    if (!this.#collections.includes(collection) || hasEnded() || signal.aborted) return;
    this.#startDownloads();
    const listening = new AbortController();
    await new Promise((resolve) => {
      this.addEventListener("state", () => hasEnded() && resolve(undefined), listening);
      signal.addEventListener("abort", resolve, listening);
    });
    listening.abort();
  }

  /** Sends no more requests. Reads and edits still work. */
  stop() {
    this.#stopping.abort();
  }

  close() {
    this.#isClosed = true;
    this.stop();
    this.#database.close();
  }

  async clear() {
    this.stop();
    await this.#database.write(
      ["entities", "meta", "counts"],
      async ({ entities, meta, counts }) => {
        entities.clear();
        // With another series of ids, later edits would conflict with those that wait.
        const lastEdit = await meta.get("lastEdit");
        meta.clear();
        meta.put(lastEdit, "lastEdit");
        meta.put(uuid(), "cleared");
        counts.clear();
      },
    );
    await this.#changed();
  }

  /** Deletes the copy, with all edits that wait. */
  async delete() {
    this.close();
    await this.#database.delete();
  }

  /** @template {string} C @param {C} collection @param {string} key */
  async get(collection, key) {
    return (await this.read(collection, [key])).at(0)?.value;
  }

  /** @template {string} C @param {C} collection */
  async list(collection, prefix = "") {
    return this.read(collection, prefix);
  }

  /**
   * Reads a prefix or some keys. The values contain the pending changes.
   * @template {string} C
   * @param {C} collection
   * @param {string | string[]} keys
   * @param {RowReader} [readRows] Reads only some of the stored rows, in any order.
   * @returns {Promise<{ key: string, value: CopyValue<C>, pending?: PendingStatus }[]>}
   */
  async read(collection, keys, readRows) {
    const ranges = (hasMembers = false) =>
      Array.isArray(keys)
        ? keys.map((key) =>
            hasMembers ? prefixRange(collection, key + MEMBER_SEPARATOR) : rangeOf(collection, key),
          )
        : [prefixRange(collection, keys)];
    const concat = async (/** @type {Promise<any[]>[]} */ lists) =>
      (await Promise.all(lists)).flat();
    const [rows, waiting] = await this.#database.read(
      ["entities", "edits", "meta"],
      ({ entities, edits, meta }) => {
        const waiting = concat(ranges().map((range) => edits.list({ ...range, index: "entity" })));
        const rows = readRows
          ? [readRows({ entities, meta }, waiting)]
          : ranges(collection === "sets").map((range) => entities.list(range));
        return Promise.all([concat(rows), waiting]);
      },
    );
    // Nothing updates the rows that were copied for another prefix.
    const current = rows.filter(
      ({ key, round }) =>
        ((!round || this.#hasPrefixOf(key)) && this.#access.allows(collection, key)) ||
        this.folders?.includes(key),
    );
    // The person's own edits are shown even under a forbidden key, so that their refusal is seen.
    /** @type {Map<string, any>} */
    const values = new Map(current.map((row) => [row.key, row.value]));
    /** @type {Map<string, PendingEdit[]>} */
    const changes = groupBy(waiting, rowKey);
    for (const [key, edits] of changes) values.set(key, applyEdits(values.get(key), edits));
    const listed = [...values].flatMap(([key, value]) => {
      if (value === undefined) return [];
      const edits = changes.get(key);
      const hasLeft = collection === "maps" && this.filter?.excludes({ key, value });
      // The person must see a refusal, even if the change takes the record out of the filter.
      if (hasLeft && !edits?.some(({ refusal }) => refusal)) return [];
      return edits ? { key, value, pending: statusOf(edits) } : { key, value };
    });
    if (waiting.length) listed.sort((one, other) => (one.key < other.key ? -1 : 1));
    return collection === "sets" ? /** @type {typeof listed} */ (withMembers(listed)) : listed;
  }

  /** @param {string} key */
  #hasPrefixOf(key) {
    return this.#scopes.some(({ prefix }) => key.startsWith(prefix));
  }

  /** @param {Edit} edit @param {ReadValue} [read] */
  async edit(edit, read) {
    return this.write([{ edit: checkEdit(edit), read }]);
  }

  /**
   * Stores an edit, or several as a batch.
   * @param {import("./sync/enqueue.js").NewEdit[]} given
   * @param {{ delayMs?: number, sideWrite?: SideWrite, refusal?: Refusal, buildsOn?: string }} options
   */
  async write(given, { delayMs = 0, sideWrite, refusal, buildsOn } = {}) {
    if (given.length === 0) return;
    if (this.state.waiting + this.state.refused + given.length > MAX_UNSENT_EDITS)
      throw new RangeError(`${MAX_UNSENT_EDITS} edits are not sent: send or discard some first`);
    const { enqueue } = await this.#loadSync();
    const names = ["entities", "edits", "meta", "setAside", ...(sideWrite?.tables ?? [])];
    const growth = await this.#database.write(names, async (tables) => {
      await sideWrite?.run(tables);
      return enqueue(tables, given, {
        isCopied: ({ collection, key }) =>
          this.folders?.includes(key)
            ? !this.folders.isLoading(key)
            : this.state.complete.includes(collection) && this.#hasPrefixOf(key),
        isFiltered: (edit) => Boolean(this.filter?.appliesTo(edit)),
        keepsRead: !this.#stopping.signal.aborted,
        maxEditBytes: this.#maxEditBytes,
        isDelayed: delayMs > 0,
        refusal,
        buildsOn,
      });
    });
    // Only this device has the edit, so the browser should not evict the copy.
    this.#persistence ??= globalThis.navigator?.storage?.persist?.().catch(() => false);
    // Counting in the database takes longer with each edit that waits.
    const counts = growth === undefined ? undefined : { waiting: this.state.waiting + growth };
    await this.#changed(
      given.map(({ edit: { collection, key, patch } }) => ({
        collection,
        key,
        paths: patch && collection === "maps" ? pathsOf(patch) : [[]],
      })),
      counts,
    );
    if (delayMs > 0) this.#delay ??= this.#sendAfter(delayMs).catch(() => {});
    else this.#sendSoon();
  }

  #sendSoon() {
    if (this.state.isOnline) this.#queueSync().catch(() => {});
    else this.#syncSoon();
  }

  /** @param {number} delayMs */
  async #sendAfter(delayMs) {
    await sleep(delayMs, this.signal);
    this.#delay = undefined;
    this.#uploader?.endDelay();
    this.#sendSoon();
  }

  /** @param {string} collection @param {string} key @param {unknown} value */
  async keep(collection, key, value) {
    if (!this.state.partial.includes(collection) || this.#stopping.signal.aborted) return;
    await this.#database.write(["entities", "meta"], async (tables) => {
      const putRow = await rowWriter(tables);
      putRow({ collection, key, value });
    });
  }

  /** Returns all work that no node shows. @returns {Promise<PendingChange[]>} */
  pending() {
    return this.#database.read(["edits", "setAside"], async ({ edits, setAside }) => [
      ...changesOf(await edits.list()),
      ...setAsideChanges(await setAside.list()),
    ]);
  }

  /** Returns the changes of one key that wait or were refused. @param {{ collection: string, key: string }} id */
  async queuedChanges(id) {
    return changesOf(await this.#database.read(["edits"], ({ edits }) => editsOf(edits, id)));
  }

  /** Runs a function of `sync/pending.js`. @param {(tables: Record<string, import("./database.js").Table>) => unknown} change */
  async changeQueue(change) {
    const discarded = await this.#database.write(["edits", "setAside", "meta"], change);
    await this.#changed();
    if (Array.isArray(discarded)) {
      // An input must not bring a discarded text back with its next key.
      await this.#changed(
        discarded.map(({ collection, key }) => ({ collection, key, paths: [[]] })),
      );
      this.folders?.markStale(discarded.map(({ key }) => key));
    }
    this.#uploader?.endPause();
    this.#sendSoon();
  }

  /** Discards all pending changes. */
  discardAll() {
    return this.changeQueue(async ({ edits, setAside }) => {
      const discarded = await edits.list();
      edits.clear();
      setAside.clear();
      return discarded;
    });
  }

  sync() {
    this.folders?.markStale();
    this.#uploader?.endPause();
    this.#uploader?.endDelay();
    return this.#queueSync();
  }

  /** Another tab or process may end before it has sent its edits. */
  async #takeOverEdits() {
    await sleep(TAKEOVER_MS, this.signal);
    this.#takeover = undefined;
    this.#uploader?.endDelay();
    await this.#count();
    if (this.state.waiting && !this.state.error) this.#syncSoon();
  }

  #queueSync() {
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
    const { signal } = this.#stopping;
    try {
      throwIfAborted(signal);
      const { download, Uploader } = await this.#loadSync();
      this.#uploader ??= new Uploader(this.#client, this.#database, signal, this.#maxEditBytes);
      const uploader = this.#uploader;
      await this.#access.verify();
      throwIfAborted(signal);
      await uploader.repeatMerged();
      const upload = () =>
        uploader.sendAll(this.state.isOnline, (results) => this.#onSent(results));
      await upload();
      await this.#downloadAfter;
      /** @type {Promise<boolean> | undefined} */
      let repetition;
      const repeat = () => {
        repetition ??= uploader.repeatMerged(true);
        return repetition;
      };
      const options = {
        signal,
        upload,
        repeat,
        onChange: (/** @type {CopyChange[] | undefined} */ changes) => {
          this.#hasFailed = false;
          return this.#changed(changes);
        },
      };
      const downloads = this.#scopes.map((scope) =>
        download(this.#client, this.#database, scope, options),
      );
      const folders = this.folders?.sync((scope) =>
        download(this.#client, this.#database, scope, options),
      );
      // If one fails, the others must not store an old page during the next upload.
      await Promise.allSettled([...downloads, folders]);
      const areComplete = await Promise.all(downloads);
      await folders;
      this.#hasFailed = false;
      await uploader.noteDownload();
      const partial = this.#collections.filter((name) => !this.#holdsForAll(name, areComplete));
      // Nothing tells what has changed in a collection that is not copied.
      if (partial.length) this.#emit("change");
      this.#set({ isOnline: true, error: undefined, partial, syncedAt: new Date().toISOString() });
    } catch (error) {
      if (signal.aborted) return;
      const { kind, field } = /** @type {GrapevineError} */ (error);
      // The node with the last writes may never return. The copy sends its own edits again.
      if (kind === "behind" && field === "Grapevine-Token" && mayEndSession) {
        this.#client.newSession();
        return this.#sync(false);
      }
      // The loop must begin to retry. Its stream may still be open, and then nothing wakes it.
      if (!this.state.error) this.#syncSoon();
      this.#hasFailed = true;
      const hasResponse = error instanceof GrapevineError && error.kind !== "unreachable";
      const isDiskFull = /** @type {Error} */ (error).name === "QuotaExceededError";
      this.#set({
        isOnline: isDiskFull ? this.state.isOnline : hasResponse,
        error: /** @type {GrapevineError} */ (error),
      });
      throw error;
    }
  }

  /** @param {import("./sync/results.js").EditResult[]} results */
  async #onSent(results) {
    this.folders?.markStale(results.map(({ edit }) => edit.key));
    await this.#changed(results.map(({ edit: { collection, key } }) => ({ collection, key })));
    const merged = results.filter(({ result }) => isMerged(result));
    const refused = results.filter(({ edit, result }) => !isMerged(result) && !edit.refusal);
    for (const [name, detail] of Object.entries({ merged, refused }))
      if (detail.length) this.#emit(name, detail);
  }

  /**
   * Tells this tab and the others that data or edits have changed.
   * @param {CopyChange[]} [changes] Without them, anything may have changed.
   * @param {Partial<CopyState>} [counts] Without them, the copy counts again.
   */
  async #changed(changes, counts) {
    if (this.#isClosed) return;
    this.#emit("rows", changes);
    this.#database.broadcast(changes?.map(({ current, ...change }) => change));
    if (counts) this.#set(counts);
    else await this.#count();
    this.#emit("change");
  }

  async #count() {
    if (this.#isClosed) return;
    await this.#database.read(["edits", "setAside", "meta"], async (tables) => {
      const [unsent, refused, setAside, folders = {}, ...progress] = await Promise.all([
        tables.edits.count(),
        tables.edits.count({ index: "refusal" }),
        tables.setAside.count(),
        this.folders?.load(tables.meta),
        ...this.#scopes.map((scope) => readProgress(tables.meta, scope)),
      ]);
      const areComplete = progress.map((one) => (one.detour ?? one).isComplete);
      const isBehind = progress.some(({ detour }) => detour);
      const tooLarge = progress.flatMap((one) => one.tooLarge ?? []);
      const deferred = progress
        .flatMap(deferredKeys)
        .filter((key) => !tooLarge.includes(key)).length;
      // The loop must begin to poll.
      if (
        (isBehind && !this.state.isBehind) ||
        (deferred && !this.state.deferred) ||
        (refused && !this.state.refused)
      )
        this.#syncSoon();
      const complete = this.#collections.filter((name) => this.#holdsForAll(name, areComplete));
      this.#set({
        waiting: unsent - refused,
        refused,
        setAside,
        folders,
        complete,
        isBehind,
        deferred,
        tooLarge,
      });
    });
  }

  /** @param {string} name A collection. @param {unknown[]} flags One for each scope. */
  #holdsForAll(name, flags) {
    return this.#scopes.every(({ collection }, index) => collection !== name || flags[index]);
  }

  /** @param {Partial<CopyState>} changes */
  #set(changes) {
    this.state = { ...this.state, ...changes };
    this.#emit("state");
  }

  /** @param {string} name @param {unknown} [detail] */
  #emit(name, detail) {
    this.dispatchEvent(new CustomEvent(name, { detail }));
  }
}
