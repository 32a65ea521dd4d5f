// A copy of the data in IndexedDB, for reads and edits without a network.

import {
  begin,
  committed,
  MEMBER_SEPARATOR,
  openDatabase,
  prefixRange,
  resultOf,
  rowKey,
  rowValue,
  withMembers,
} from "./database.js";
import { download, readProgress } from "./download.js";
import { applyEdit, baseOf, checkEdit, createdPaths, isMerged, nextEditId } from "./edits.js";
import { GrapevineError } from "./error.js";
import { mergedSince, readClockOffset, Uploader } from "./upload.js";
import { sleep, throttle } from "./util.js";

/** @import { Grapevine } from "./grapevine.js" */
/** @import { Change, CopyState, Edit, Outcome, PendingEdit, StoredEntity } from "./types.js" */

/** Maximum number of edits that wait or were not applied. None is dropped: new ones are refused. */
const MAX_UNSENT_EDITS = 100_000;
/** The longest pause before the copy tries again. */
const MAX_RETRY_MS = 30_000;
/** Changes that arrive within this time are read together. */
const CHANGES_PAUSE_MS = 150;

/**
 * A copy of the cluster's data in this browser. Reads and edits work without a network. Edits are
 * kept on the disk until a node has merged them, and take effect once, however often and through
 * whichever node they are sent. An edit that a node does not apply stays in `outcomes`.
 *
 * It sends the event `change` when data or edits change, `state` when its state changes,
 * `merged` with the edits that a node has applied, and `failed` with the others. All tabs share one
 * copy.
 */
export class LocalCopy extends EventTarget {
  #client;
  #database;
  #collections;
  #prefix;
  #maxEntities;
  #downloadAfter;
  #channel;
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
  #isDue = false;
  /** @type {Promise<boolean> | undefined} */
  #persistence;
  /** @type {() => void} */
  #wake = () => {};
  /** @type {CopyState} */
  state = { isOnline: true, complete: [], partial: [], waiting: 0, unread: 0, failed: 0 };

  /**
   * Opens the copy `name`, and keeps it synchronized until it is closed.
   * @param {Grapevine} client
   * @param {{ name?: string, collections?: string[], prefix?: string, maxEntities?: number,
   *   downloadAfter?: Promise<unknown> }} [options] `prefix` limits the copy to keys that begin with
   *   it, and a collection with more than `maxEntities` is not copied. Downloads
   *   wait for `downloadAfter`.
   */
  static async open(client, options = {}) {
    const { name = "grapevine", collections = ["contacts", "counters", "kv", "maps", "sets"] } =
      options;
    const { prefix = "", maxEntities = Infinity, downloadAfter } = options;
    const settings = { name, collections, prefix, maxEntities, downloadAfter };
    const copy = new LocalCopy(client, await openDatabase(name), settings);
    await copy.#count();
    copy.#keepInSync();
    return copy;
  }

  /**
   * @param {Grapevine} client
   * @param {IDBDatabase} database
   * @param {{ name: string, collections: string[], prefix: string, maxEntities: number,
   *   downloadAfter?: Promise<unknown> }} options
   */
  constructor(client, database, { name, collections, prefix, maxEntities, downloadAfter }) {
    super();
    this.#client = client;
    this.#database = database;
    this.#uploader = new Uploader(client, database, this.#stopping.signal);
    this.#collections = collections;
    this.#prefix = prefix;
    this.#maxEntities = maxEntities;
    this.#downloadAfter = downloadAfter;
    this.#channel = new BroadcastChannel(`grapevine ${name}`);
    this.#channel.onmessage = () => this.#count().then(() => this.#emit("change"));
    // Another tab deletes the copy.
    database.onversionchange = () => this.close();
  }

  /** Ends the synchronization. What waits stays, until the copy is opened again. */
  close() {
    this.#isClosed = true;
    this.#stopping.abort();
    this.#wake();
    this.#channel.close();
    this.#database.close();
  }

  /**
   * Ends the synchronization, and deletes the copied data. Edits that wait or were not applied stay.
   * Call it in each tab that has the copy open.
   */
  async clear() {
    this.#stopping.abort();
    this.#wake();
    const { entities, meta, outcomes } = this.#stores("readwrite", "entities", "meta", "outcomes");
    entities.clear();
    meta.clear();
    for (const { later, ...outcome } of await resultOf(outcomes.getAll())) {
      if (isMerged(outcome)) outcomes.delete(outcome.seq);
      else outcomes.put(outcome);
    }
    await committed(entities);
    await this.#changed();
  }

  /** Deletes the copy, with all edits that wait. */
  async delete() {
    this.close();
    await resultOf(indexedDB.deleteDatabase(this.#database.name));
  }

  /**
   * Returns an entity, with the edits that wait. A set has its `members`.
   * @param {string} collection
   * @param {string} key
   * @returns {Promise<any>}
   */
  async get(collection, key) {
    const only = IDBKeyRange.only([collection, key]);
    const members = prefixRange(collection, key + MEMBER_SEPARATOR);
    const [found] = await this.#read(collection, collection === "sets" ? members : only, only);
    return found?.value;
  }

  /**
   * Returns the entities of a collection whose keys start with `prefix`, by key, with the edits
   * that wait.
   * @param {string} collection
   * @param {string} [prefix]
   * @returns {Promise<{ key: string, value: any }[]>}
   */
  list(collection, prefix = "") {
    const range = prefixRange(collection, prefix);
    return this.#read(collection, range, range);
  }

  /** @param {string} collection @param {IDBKeyRange} stored @param {IDBKeyRange} edited */
  async #read(collection, stored, edited) {
    const { entities, edits } = this.#stores("readonly", "entities", "edits");
    const [rows, waiting] = await Promise.all([
      resultOf(entities.getAll(stored)),
      resultOf(edits.index("entity").getAll(edited)),
    ]);
    // Nothing updates the rows that were copied for another prefix.
    const current = rows.filter(({ key, round }) => !round || key.startsWith(this.#prefix));
    const values = new Map(current.map((row) => [row.key, rowValue(row)]));
    waiting.sort((one, other) => one.seq - other.seq);
    for (const edit of waiting) values.set(rowKey(edit), applyEdit(values.get(rowKey(edit)), edit));
    const listed = [...values]
      .map(([key, value]) => ({ key, value }))
      .filter(({ value }) => value !== undefined);
    if (waiting.length) listed.sort((one, other) => (one.key < other.key ? -1 : 1));
    return collection === "sets" ? withMembers(listed) : listed;
  }

  /**
   * Edits an entity. Resolves with the id of the edit when it is on the disk of this device; it is
   * sent as soon as a node can be reached. Rejects with a `TypeError` if it cannot be sent.
   * @param {Edit} edit
   * @param {any} [read] The contact, key-value or map as the person saw it, if it came from a node.
   *   The edit replaces all that it contains.
   */
  edit(edit, read) {
    return this.#store(edit, read);
  }

  /**
   * Sends the edit of an outcome again, as an edit of now, or a corrected edit in its place.
   * @param {number} seq
   * @param {Edit} [edit]
   * @param {any} [read]
   * @returns {Promise<string | undefined>} The id; undefined if another tab was first.
   */
  resend(seq, edit, read) {
    return this.#store(edit, read, { replaces: seq });
  }

  /**
   * Keeps an unfinished edit as an outcome with the status `draft`. Only `resend` sends it.
   * @param {Edit} edit
   * @param {any} [read]
   */
  saveDraft(edit, read) {
    return this.#store(edit, read, { isDraft: true });
  }

  /**
   * @param {Edit | undefined} given
   * @param {any} read
   * @param {{ replaces?: number, isDraft?: boolean }} [options]
   */
  async #store(given, read, { replaces, isDraft } = {}) {
    const checked = replaces === undefined || given ? checkEdit(given) : undefined;
    const { waiting, failed } = this.state;
    if (replaces === undefined && waiting + failed >= MAX_UNSENT_EDITS)
      throw new RangeError(`${MAX_UNSENT_EDITS} edits are not sent: send or discard some first`);
    const stores = this.#stores("readwrite", "entities", "edits", "outcomes", "meta");
    const { edits, outcomes } = stores;
    /** @type {Outcome | undefined} */
    const old = replaces === undefined ? undefined : await resultOf(outcomes.get(replaces));
    const source = checked ?? (old && checkEdit(old.edit));
    if (!source) return undefined;
    const edit = await this.#prepare(stores, source, read);
    // The person has not seen what others wrote since, so that must not be replaced silently.
    if (old?.edit.version && !checked && old.status !== "gone")
      Object.assign(edit, {
        version: old.edit.version,
        base: old.edit.base,
        creates: old.edit.creates,
      });
    if (old) outcomes.delete(old.seq);
    if (isDraft) outcomes.add({ edit, status: "draft" });
    else edits.put({ ...edit, ...(await joinedCount(edits, edit)) });
    await committed(edits);
    // Only this device has the edit, so the browser should not evict the copy.
    this.#persistence ??= globalThis.navigator?.storage?.persist?.().catch(() => false);
    await this.#changed();
    this.sync().catch(() => {});
    return edit.id;
  }

  /**
   * Adds to an edit its id, its time, and what the person had read.
   * @param {Record<string, IDBObjectStore>} stores
   * @param {Edit} edit
   * @param {any} read
   */
  async #prepare({ entities, edits, meta }, edit, read) {
    const { collection, key } = edit;
    const stored = /** @type {StoredEntity | undefined} */ (
      await resultOf(entities.get([collection, rowKey(edit)]))
    );
    if (read?.version && !stored && !this.#stopping.signal.aborted)
      entities.put({ collection, key, value: read });
    const id = nextEditId(await resultOf(meta.get("lastEdit")));
    meta.put(id, "lastEdit");
    const now = new Date();
    const version = read?.version ?? stored?.value.version;
    const prepared = { ...edit, id, at: now.toISOString(), version };
    // Only times order the values of a key, so a slow request must not make this one later.
    if (collection === "kv")
      return { ...prepared, not_after: now.getTime() + (await readClockOffset(meta)) };
    if (collection !== "contacts" && edit.op !== "patch") return prepared;
    const waiting = await resultOf(edits.index("entity").getAll([collection, key]));
    if (collection === "maps") {
      const isCopied = this.state.complete.includes(collection) && key.startsWith(this.#prefix);
      // The map may have more than the copy knows, and creating it would replace that.
      if (read?.version ? !read.fields : !isCopied && !stored?.round) return prepared;
      const merged = read?.version ? await mergedSince(meta, edit, version) : [];
      const map = [...merged, ...waiting].reduce(applyEdit, read?.version ? read : stored?.value);
      return { ...prepared, creates: createdPaths(map?.fields, edit.patch) };
    }
    const contact = read ?? waiting.reduce(applyEdit, stored?.value);
    return { ...prepared, name: contact?.name, base: baseOf(contact, edit.patch) };
  }

  /**
   * Keeps an entity that was read from a node, if its collection is too large for a copy.
   * @param {string} collection
   * @param {string} key
   * @param {any} value
   */
  async keep(collection, key, value) {
    if (!this.state.partial.includes(collection) || this.#stopping.signal.aborted) return;
    await resultOf(this.#stores("readwrite", "entities").entities.put({ collection, key, value }));
  }

  /** Returns the edits that wait, the oldest first. @returns {Promise<PendingEdit[]>} */
  edits() {
    return resultOf(this.#stores("readonly", "edits").edits.getAll());
  }

  /** Drops an edit that waits. @param {number} seq */
  async drop(seq) {
    await resultOf(this.#stores("readwrite", "edits").edits.delete(seq));
    await this.#changed();
  }

  /**
   * Returns what became of edits that were not simply applied. An edit that was not applied stays
   * here, whole, until `resend` or `forget`.
   * @returns {Promise<Outcome[]>}
   */
  outcomes() {
    return resultOf(this.#stores("readonly", "outcomes").outcomes.getAll());
  }

  /** Forgets an outcome, and so discards its edit. @param {number} seq */
  async forget(seq) {
    await resultOf(this.#stores("readwrite", "outcomes").outcomes.delete(seq));
    await this.#changed();
  }

  /** Discards all edits that wait, and all outcomes. */
  async discardAll() {
    const { edits, outcomes } = this.#stores("readwrite", "edits", "outcomes");
    edits.clear();
    outcomes.clear();
    await committed(edits);
    await this.#changed();
  }

  /**
   * Sends the edits that wait, and then gets the changes of others. Rejects if no node can be
   * reached.
   */
  sync() {
    this.#queued ??= Promise.resolve(this.#running)
      .catch(() => {})
      .then(() => {
        [this.#running, this.#queued] = [this.#queued, undefined];
        return this.#sync();
      });
    return this.#queued;
  }

  async #sync() {
    const { signal } = this.#stopping;
    try {
      signal.throwIfAborted();
      // Counts that were sent cannot be joined any more, even if the request failed. So a node must
      // respond first.
      const needsProbe =
        !this.state.isOnline && (await this.edits()).some((edit) => edit.collection === "counters");
      if (needsProbe) await this.#client.request("GET", "/healthz", { signal });
      await this.#uploader.repeatSinceDownload();
      const upload = async () => {
        while (await this.#send());
      };
      await upload();
      await this.#downloadAfter;
      const downloads = this.#collections.map((collection) => {
        const scope = { collection, prefix: this.#prefix, maxEntities: this.#maxEntities };
        const onChange = () => this.#changed();
        return download(this.#client, this.#database, scope, { signal, onChange, upload });
      });
      // If one fails, the others must not store an old page during the next upload.
      await Promise.allSettled(downloads);
      const areComplete = await Promise.all(downloads);
      await this.#uploader.noteDownload();
      const partial = this.#collections.filter((_, index) => !areComplete[index]);
      // Nothing tells what has changed in a collection that is not copied.
      if (partial.length) this.#emit("change");
      this.#set({ isOnline: true, error: undefined, partial, syncedAt: new Date().toISOString() });
    } catch (error) {
      if (signal.aborted) return;
      const hasResponse = error instanceof GrapevineError && error.kind !== "unreachable";
      const isDiskFull = error instanceof DOMException && error.name === "QuotaExceededError";
      this.#set({
        isOnline: isDiskFull ? this.state.isOnline : hasResponse,
        error: /** @type {GrapevineError} */ (error),
      });
      throw error;
    }
  }

  /** Sends some of the edits that wait. Returns false if there are none. */
  async #send() {
    const sent = await this.#uploader.send();
    if (!sent) return false;
    await this.#changed();
    for (const [name, detail] of Object.entries(sent))
      if (detail.length) this.dispatchEvent(new CustomEvent(name, { detail }));
    return true;
  }

  /**
   * Synchronizes when something changes here or there, and tries again while no node can be
   * reached.
   */
  async #keepInSync() {
    const { signal } = this.#stopping;
    const wake = () => {
      this.#isDue = true;
      this.#wake();
    };
    globalThis.addEventListener?.("online", wake, { signal });
    globalThis.document?.addEventListener("visibilitychange", wake, { signal });
    const isOurs = (/** @type {Change} */ change) => this.#collections.includes(change.collection);
    const soon = throttle(wake, CHANGES_PAUSE_MS);
    const filter =
      this.#collections.length === 1
        ? { collection: this.#collections[0], prefix: this.#prefix }
        : {};
    /** @type {string | undefined} The access token with which the stream of changes has ended. */
    let refusedToken;
    const watch = () => {
      const { token } = this.#client;
      refusedToken = undefined;
      return this.#client.watch(filter, (change) => isOurs(change) && soon(), {
        onState: soon,
        onGap: soon,
        onError: () => {
          refusedToken = token;
          soon();
        },
      });
    };
    let changes = watch();
    signal.addEventListener("abort", () => changes.close());
    for (let backoffMs = 1_000; !signal.aborted; ) {
      if (refusedToken !== undefined && refusedToken !== this.#client.token) changes = watch();
      this.#isDue = false;
      // Without a stream, the copy polls. Then `state` has the error, if it concerns the data too.
      const failed = await this.sync().then(
        () => refusedToken !== undefined,
        () => true,
      );
      if (signal.aborted) return;
      if (this.#isDue) continue;
      const woken = new Promise((resolve) => (this.#wake = () => resolve(undefined)));
      backoffMs = failed ? Math.min(backoffMs * 2, MAX_RETRY_MS) : 1_000;
      await (failed ? Promise.race([woken, sleep(backoffMs, signal).catch(() => {})]) : woken);
    }
  }

  /** Tells this tab and the others that data or edits have changed. */
  async #changed() {
    await this.#count();
    this.#emit("change");
    if (!this.#isClosed) this.#channel.postMessage("change");
  }

  async #count() {
    if (this.#isClosed) return;
    const { edits, outcomes, meta } = this.#stores("readonly", "edits", "outcomes", "meta");
    const prefix = this.#prefix;
    const [waiting, all, ...progress] = await Promise.all([
      resultOf(edits.count()),
      resultOf(outcomes.getAll()),
      ...this.#collections.map((collection) => readProgress(meta, { collection, prefix })),
    ]);
    const failed = all.filter((outcome) => !isMerged(outcome)).length;
    const complete = this.#collections.filter((_, index) => progress[index].isComplete);
    this.#set({ waiting, unread: all.length, failed, complete });
  }

  /** @param {Partial<CopyState>} changes */
  #set(changes) {
    this.state = { ...this.state, ...changes };
    this.#emit("state");
  }

  /** @param {string} name */
  #emit(name) {
    this.dispatchEvent(new Event(name));
  }

  /** @param {IDBTransactionMode} mode @param {string[]} names */
  #stores(mode, ...names) {
    return begin(this.#database, mode, ...names);
  }
}

/**
 * A counter remembers a limited number of edits. So counts become one edit while no node can know
 * of them. Returns the place and the sum of that edit.
 * @param {IDBObjectStore} edits
 * @param {Edit} edit
 */
async function joinedCount(edits, { collection, key, op, by = 1 }) {
  if (collection !== "counters") return undefined;
  const last = (await resultOf(edits.index("entity").getAll([collection, key]))).at(-1);
  const sum = last && !last.isSent && last.op === op && (last.by ?? 1) + by;
  return Number.isSafeInteger(sum) ? { by: sum, seq: last.seq } : undefined;
}
