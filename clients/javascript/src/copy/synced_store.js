// One database that follows the cluster. It knows no users: see `app/local_copy.js`.

import { sleep } from "../util.js";
import { editsOf } from "./database.js";
import { checkEdit } from "./edits.js";
import { changesOf, groupBy, isMerged, setAsideChanges } from "./queue.js";
import { readEntities } from "./reads.js";
import { COLLECTIONS, FULL_ACCESS, scopesOf } from "./scopes.js";
import { initialState, POLLED, readState } from "./state.js";
import { discardAll, enqueue, rowWriter } from "./sync/index.js";
import { Synchronizer } from "./synchronizer.js";
import { pathsOf } from "./versions.js";

/** @import { CopyFilter } from "./app/copy_filter.js" */
/** @import { FolderContext, Folders } from "./app/folders.js" */
/** @import { Database, Row, Tables } from "./database.js" */
/** @import { Grapevine } from "../grapevine.js" */
/** @import { CopyChange, CopyOptions, CopyState, Edit } from "../types.js" */
/** @import { PendingChange, ReadValue, Refusal } from "../types.js" */

/** @typedef {{ tables: string[], run: (tables: Tables) => unknown }} SideWrite More writes in the transaction of an edit. */
/** @typedef {CopyOptions & { filter?: CopyFilter,
 * createFolders?: (context: FolderContext) => Folders }} StoreOptions */

/** Maximum number of edits that wait or were refused. None is dropped: new ones are refused. */
const MAX_UNSENT_EDITS = 100_000;
/** The default of a node's `max_body_bytes`. */
const MAX_EDIT_BYTES = 8 * 1_024 * 1_024;
/** Another tab has this time to send its own edits. */
const TAKEOVER_MS = 3_000;

/** The data and the edits behind a `LocalCopy`, which describes the events and the methods. */
export class SyncedStore extends EventTarget {
  #database;
  #collections;
  #scopes;
  #access;
  #maxEditBytes;
  #synchronizer;
  /** Ends the synchronization. */
  #stopping = new AbortController();
  #isClosed = false;
  /** @type {Promise<void> | undefined} */
  #takeover;
  state = initialState();

  /** @param {Grapevine} client @param {Database} database @param {StoreOptions} options */
  constructor(client, database, options, access = FULL_ACCESS) {
    super();
    this.#database = database;
    this.#maxEditBytes = options.maxEditBytes ?? MAX_EDIT_BYTES;
    this.#collections = options.collections ?? COLLECTIONS;
    this.#access = access;
    this.filter = options.filter;
    this.#scopes = scopesOf(options, access);
    const onChange = (/** @type {CopyChange[] | undefined} */ changes) => this.#changed(changes);
    const context = { client, database, signal: this.signal, onChange };
    /** Only the copy of an application follows folders. */
    this.folders = options.createFolders?.({
      ...context,
      collections: this.#collections,
      isOwn: (collection, key) => this.#hasPrefixOf(key) && access.allows(collection, key),
      syncSoon: () => this.#synchronizer.soon(),
      retryRefused: () => {
        this.#synchronizer.uploader?.endPause();
        this.#synchronizer.soon();
      },
    });
    this.#synchronizer = new Synchronizer({
      ...context,
      scopes: this.#scopes,
      access,
      folders: this.folders,
      maxEditBytes: this.#maxEditBytes,
      downloadAfter: options.downloadAfter,
      getState: () => this.state,
      setState: (changes) => this.setState(changes),
      onSent: (results) => this.#onSent(results),
      onPartial: () => this.#emit("change"),
    });
    database.onMessage = (data) => {
      this.#emit("rows", Array.isArray(data) ? data : undefined);
      this.#count().then(() => this.#emit("change"));
      this.#takeover ??= this.#takeOverEdits().catch(() => {});
    };
    // Another tab deletes the copy.
    database.onClose = () => this.close();
  }

  get database() {
    return this.#database;
  }

  /** @param {unknown} [opening] A promise of other work, which the first sync must not delay. */
  async start(opening) {
    await Promise.all([this.#count(), opening]);
    this.#synchronizer.startLoop();
  }

  /** Is aborted when the store stops. */
  get signal() {
    return this.#stopping.signal;
  }

  /** @param {Partial<CopyState>} changes */
  setState(changes) {
    this.state = { ...this.state, ...changes };
    this.#emit("state");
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
      this.#synchronizer.hasFailed ||
      ((this.state.complete.includes(collection) || this.state.syncedAt) &&
        !this.folders?.isLoading(prefix));
    if (!this.#collections.includes(collection) || hasEnded() || signal.aborted) return;
    this.#synchronizer.startDownloads();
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
   */
  async read(collection, keys) {
    return readEntities(this.#database, collection, keys, this.readOptions(collection));
  }

  /** @param {string} collection @returns {import("./reads.js").ReadOptions} */
  readOptions(collection) {
    const isCopied = (/** @type {Row} */ { key, round }) =>
      ((!round || this.#hasPrefixOf(key)) && this.#access.allows(collection, key)) ||
      Boolean(this.folders?.includes(key));
    return { isCopied, filter: this.filter };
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
    const names = ["entities", "edits", "meta", "setAside", ...(sideWrite?.tables ?? [])];
    const growth = await this.#database.write(names, async (tables) => {
      await sideWrite?.run(tables);
      return enqueue(tables, given, {
        isCopied: ({ collection, key }) =>
          this.folders?.includes(key)
            ? this.folders.isLoaded(key)
            : this.state.complete.includes(collection) && this.#hasPrefixOf(key),
        isFiltered: (edit) => Boolean(this.filter?.appliesTo(edit)),
        keepsRead: !this.#stopping.signal.aborted,
        maxEditBytes: this.#maxEditBytes,
        isDelayed: delayMs > 0,
        refusal,
        buildsOn,
      });
    });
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
    this.#synchronizer.send(delayMs);
  }

  /** @param {string} collection @param {string} key @param {unknown} value */
  async keep(collection, key, value) {
    if (!this.state.partial.includes(collection) || this.#stopping.signal.aborted) return;
    await this.#database.write(["entities", "meta"], async (tables) => {
      const putRow = await rowWriter(tables);
      putRow({ collection, key, value: /** @type {Row["value"]} */ (value) });
    });
  }

  /**
   * Returns the work that no node shows: all of it, or that of one entity.
   * @param {{ collection: string, key: string }} [id]
   * @returns {Promise<PendingChange[]>}
   */
  pending(id) {
    const isNamed = (/** @type {PendingChange} */ { collection, key }) =>
      !id || (id.collection === collection && id.key === key);
    return this.#database.read(["edits", "setAside"], async ({ edits, setAside }) => [
      ...changesOf(await (id ? editsOf(edits, id) : edits.list())),
      ...setAsideChanges(await setAside.list()).filter(isNamed),
    ]);
  }

  /** Returns the changes that are refused or set aside. It reads no record whose edits only wait. */
  keptChanges() {
    return this.#database.read(["edits", "setAside"], async ({ edits, setAside }) => {
      const [refused, rows] = await Promise.all([
        edits.list({ index: "refusal" }),
        setAside.list(),
      ]);
      const keys = groupBy(refused, ({ collection, key }) => `${collection} ${key}`);
      const lists = await Promise.all([...keys.values()].map(([edit]) => editsOf(edits, edit)));
      const queued = lists.flat().sort((one, other) => one.seq - other.seq);
      return [...changesOf(queued).filter(({ refusal }) => refusal), ...setAsideChanges(rows)];
    });
  }

  /** Returns the changes of one key that wait or were refused. @param {{ collection: string, key: string }} id */
  async queuedChanges(id) {
    return changesOf(await this.#database.read(["edits"], ({ edits }) => editsOf(edits, id)));
  }

  /** Runs a function of `sync/pending.js`. @param {(tables: Tables) => Promise<CopyChange[]>} change */
  async changeQueue(change) {
    const changes = await this.#database.write(["edits", "setAside", "meta"], change);
    await this.#changed(changes);
    const discarded = changes.filter(({ paths }) => paths);
    this.folders?.markStale(discarded.map(({ key }) => key));
    this.#synchronizer.uploader?.endPause();
    this.#synchronizer.send();
  }

  /** Discards all pending changes. */
  discardAll() {
    return this.changeQueue(discardAll);
  }

  sync() {
    this.folders?.markStale();
    this.#synchronizer.uploader?.endPause();
    this.#synchronizer.uploader?.endDelay();
    return this.#synchronizer.run();
  }

  /** Another tab or process may end before it has sent its edits. */
  async #takeOverEdits() {
    await sleep(TAKEOVER_MS, this.signal);
    this.#takeover = undefined;
    this.#synchronizer.uploader?.endDelay();
    await this.#count();
    if (this.state.waiting && !this.state.error) this.#synchronizer.soon();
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
    if (counts) this.setState(counts);
    else await this.#count();
    this.#emit("change");
  }

  async #count() {
    if (this.#isClosed) return;
    await this.#database.read(["edits", "setAside", "meta"], async (tables) => {
      const [stored, folders] = await Promise.all([
        readState(tables, this.#collections, this.#scopes),
        this.folders?.load(tables.meta),
      ]);
      if (POLLED.some((name) => stored[name] && !this.state[name])) this.#synchronizer.soon();
      this.setState({ ...stored, ...folders });
    });
  }

  /** @param {string} name @param {unknown} [detail] */
  #emit(name, detail) {
    this.dispatchEvent(new CustomEvent(name, { detail }));
  }
}
