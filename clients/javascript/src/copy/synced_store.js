// One database that follows the cluster. It knows no users: see `app/local_copy.js`.

import { GrapevineError } from "../error.js";
import { sleep, uuid } from "../util.js";
import { MEMBER_SEPARATOR, prefixRange, rangeOf, rowKey, withMembers } from "./database.js";
import { download } from "./download.js";
import { applyEdit, checkEdit, isMerged } from "./edits.js";
import { enqueue, takeOutcomes } from "./enqueue.js";
import { deferredKeys, readProgress } from "./progress.js";
import { unitRange } from "./queue.js";
import { rowWriter } from "./rows.js";
import { runSyncLoop } from "./sync_loop.js";
import { Uploader } from "./upload.js";

/** @import { CopyFilter } from "./app/copy_filter.js" */
/** @import { Database } from "./database.js" */
/** @import { Grapevine } from "../grapevine.js" */
/** @import { Basis, ReadValue } from "./prepare.js" */
/** @import { CopyChange, CopyOptions, CopyState, CopyValue, Edit } from "../types.js" */
/** @import { Outcome, PendingEdit } from "../types.js" */

/**
 * @typedef {object} Access The rights of the access token.
 * @property {string} id Differs if the readable keys differ. Empty if all are readable.
 * @property {(collection: string, key: string) => boolean} allows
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

/** @typedef {() => Promise<typeof import("./app/recovery.js")>} LoadRecovery */
/** @typedef {CopyOptions & { loadRecovery: LoadRecovery, filter?: CopyFilter }} StoreOptions */

/** Maximum number of edits that wait or were not applied. None is dropped: new ones are refused. */
const MAX_UNSENT_EDITS = 100_000;
/** Another tab has this time to send its own edits. */
const TAKEOVER_MS = 3_000;
export const COLLECTIONS = ["contacts", "counters", "kv", "maps", "sets"];
/** @type {Access} */
const FULL_ACCESS = { id: "", allows: () => true, verify: async () => {} };

/**
 * Removes the values of other people from the outcomes, and the edits that the nodes have.
 * @param {import("./database.js").Table} outcomes
 * @param {(edit: Edit) => boolean} isExempt
 */
export async function stripOutcomes(outcomes, isExempt) {
  for (const { later, ...outcome } of await outcomes.list()) {
    if (isExempt(outcome.edit)) continue;
    if (isMerged(outcome)) outcomes.delete(outcome.seq);
    else outcomes.put(outcome);
  }
}

/** The data and the edits behind a `LocalCopy`, which describes the events and the methods. */
export class SyncedStore extends EventTarget {
  #client;
  #database;
  #collections;
  #scopes;
  #access;
  #downloadAfter;
  #maxEditBytes;
  #loadRecovery;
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
  #outcomeKeys = "";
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
    complete: [],
    partial: [],
    waiting: 0,
    unread: 0,
    failed: 0,
    waitingFiles: 0,
    failedFiles: 0,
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
    this.#uploader = new Uploader(client, database, this.#stopping.signal, options.loadRecovery);
    this.#loadRecovery = options.loadRecovery;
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
    this.#maxEditBytes = options.maxEditBytes;
    this.#downloadAfter = options.downloadAfter;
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
    // No event says that the nodes have space again or the missing writes, or that a line is good.
    const sync = () =>
      this.#queueSync().then(
        () => !this.#uploader.suspensionError && !this.state.isBehind && !this.state.deferred,
      );
    if (!signal.aborted) this.#syncSoon = runSyncLoop(this.#client, this.#scopes, sync, signal);
  }

  /** Is aborted when the store stops. */
  get signal() {
    return this.#stopping.signal;
  }

  /** @param {Pick<CopyState, "waitingFiles" | "failedFiles">} counts */
  setFileCounts(counts) {
    this.#set(counts);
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
      ["entities", "meta", "outcomes"],
      async ({ entities, meta, outcomes }) => {
        entities.clear();
        // With another series of ids, later edits would conflict with those that wait.
        const lastEdit = await meta.get("lastEdit");
        meta.clear();
        meta.put(lastEdit, "lastEdit");
        meta.put(uuid(), "cleared");
        await stripOutcomes(outcomes, () => false);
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
    return (await this.read(collection, [key])).items.at(0)?.value;
  }

  /** @template {string} C @param {C} collection */
  async list(collection, prefix = "") {
    return (await this.read(collection, prefix)).items;
  }

  /**
   * Reads a prefix or some keys. The values contain all own edits up to the id `lastEdit`.
   * @template {string} C
   * @param {C} collection
   * @param {string | string[]} keys
   * @param {RowReader} [readRows] Reads only some of the stored rows, in any order.
   * @returns {Promise<{ items: { key: string, value: CopyValue<C> }[], lastEdit: string }>}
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
    const [rows, waiting, lastEdit = ""] = await this.#database.read(
      ["entities", "edits", "meta"],
      ({ entities, edits, meta }) => {
        const waiting = concat(ranges().map((range) => edits.list({ ...range, index: "entity" })));
        const rows = readRows
          ? [readRows({ entities, meta }, waiting)]
          : ranges(collection === "sets").map((range) => entities.list(range));
        return Promise.all([concat(rows), waiting, meta.get("lastEdit")]);
      },
    );
    // Nothing updates the rows that were copied for another prefix.
    const current = rows.filter(({ key, round }) => !round || this.#hasPrefixOf(key));
    /** @type {Map<string, any>} */
    const values = new Map(current.map((row) => [row.key, row.value]));
    waiting.sort((one, other) => one.seq - other.seq);
    for (const edit of waiting) {
      const value = applyEdit(values.get(rowKey(edit)), edit);
      // The edit may hide a newer value of somebody else, which the reader then does not see.
      if (value?.version) value.version = edit.version;
      values.set(rowKey(edit), value);
    }
    const listed = [...values]
      .map(([key, value]) => ({ key, value }))
      .filter(({ key, value }) => value !== undefined && this.#access.allows(collection, key))
      .filter((row) => collection !== "maps" || !this.filter?.excludes(row));
    if (waiting.length) listed.sort((one, other) => (one.key < other.key ? -1 : 1));
    return {
      items: collection === "sets" ? /** @type {typeof listed} */ (withMembers(listed)) : listed,
      lastEdit,
    };
  }

  /** @param {string} key */
  #hasPrefixOf(key) {
    return this.#scopes.some(({ prefix }) => key.startsWith(prefix));
  }

  /** @param {Edit} edit @param {ReadValue} [read] */
  edit(edit, read) {
    return this.write(edit, { read });
  }

  /** @param {number} seq @param {Edit} [edit] @param {ReadValue} [read] */
  resend(seq, edit, read) {
    return this.write(edit, { read, replaces: seq });
  }

  /** @param {Edit} edit @param {ReadValue} [read] */
  saveDraft(edit, read) {
    return this.write(edit, { read, isDraft: true });
  }

  /**
   * @param {Edit | undefined} given
   * @param {Basis & { replaces?: number, isDraft?: boolean, sideWrite?: SideWrite }} options
   */
  async write(given, { replaces, isDraft, sideWrite, ...basis }) {
    const edits = replaces === undefined || given ? [{ edit: checkEdit(given), basis }] : [];
    return this.writeAll(edits, { replaces, isDraft, sideWrite });
  }

  /**
   * Stores an edit, or several as a group. Returns the id of the first.
   * @param {import("./enqueue.js").NewEdit[]} given
   * @param {{ replaces?: number, isDraft?: boolean, sideWrite?: SideWrite }} options
   */
  async writeAll(given, { sideWrite, ...options } = {}) {
    const { waiting, failed } = this.state;
    if (options.replaces === undefined && waiting + failed + given.length > MAX_UNSENT_EDITS)
      throw new RangeError(`${MAX_UNSENT_EDITS} edits are not sent: send or discard some first`);
    const names = ["entities", "edits", "outcomes", "meta", ...(sideWrite?.tables ?? [])];
    const { edits, isAppended } = await this.#database.write(names, async (tables) => {
      const result = await enqueue(tables, given, {
        ...options,
        isCopied: ({ collection, key }) =>
          this.state.complete.includes(collection) && this.#hasPrefixOf(key),
        isFiltered: (edit) => Boolean(this.filter?.appliesTo(edit)),
        keepsRead: !this.#stopping.signal.aborted,
        maxEditBytes: this.#maxEditBytes,
      });
      if (result.edits.length) await sideWrite?.run(tables);
      return result;
    });
    if (edits.length === 0) return undefined;
    // Only this device has the edit, so the browser should not evict the copy.
    this.#persistence ??= globalThis.navigator?.storage?.persist?.().catch(() => false);
    // Counting in the database takes longer with each edit that waits.
    const counts = isAppended ? { waiting: this.state.waiting + edits.length } : undefined;
    await this.#changed(
      edits.map(({ collection, key }) => ({ collection, key })),
      counts,
    );
    if (this.state.isOnline) this.#queueSync().catch(() => {});
    else this.#syncSoon();
    return edits[0].id;
  }

  /** @param {string} collection @param {string} key @param {unknown} value */
  async keep(collection, key, value) {
    if (!this.state.partial.includes(collection) || this.#stopping.signal.aborted) return;
    await this.#database.write(["entities", "meta"], async (tables) => {
      const putRow = await rowWriter(tables);
      putRow({ collection, key, value });
    });
  }

  /** Returns the edits that wait, the oldest first. @returns {Promise<PendingEdit[]>} */
  edits() {
    return this.#database.read(["edits"], ({ edits }) => edits.list());
  }

  /** Drops an edit that waits, with its group. @param {number} seq */
  async drop(seq) {
    await this.#database.write(["edits"], async ({ edits }) =>
      edits.clear(unitRange(seq, await edits.get(seq))),
    );
    await this.#changed();
  }

  /** @returns {Promise<Outcome[]>} */
  outcomes() {
    return this.#database.read(["outcomes"], ({ outcomes }) => outcomes.list());
  }

  /** Forgets an outcome, and so discards its edit or its refused group. @param {number} seq */
  async forget(seq) {
    await this.#database.write(["outcomes"], ({ outcomes }) => takeOutcomes(outcomes, seq));
    await this.#changed([]);
  }

  /** Discards all edits that wait, and all outcomes. */
  async discardAll() {
    await this.#database.write(["edits", "outcomes"], ({ edits, outcomes }) => {
      edits.clear();
      outcomes.clear();
    });
    await this.#changed();
  }

  sync() {
    this.#uploader.endPause();
    return this.#queueSync();
  }

  /** Another tab or process may end before it has sent its edits. */
  async #takeOverEdits() {
    await sleep(TAKEOVER_MS, this.signal);
    this.#takeover = undefined;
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
      signal.throwIfAborted();
      await this.#access.verify();
      signal.throwIfAborted();
      if (!this.state.isOnline) await this.#uploader.probe();
      await this.#uploader.repeatMerged();
      const upload = () => this.#uploader.sendAll((sent) => this.#onSent(sent));
      await upload();
      await this.#downloadAfter;
      /** @type {Promise<boolean> | undefined} */
      let repetition;
      const repeat = () => {
        repetition ??= this.#uploader.repeatMerged(true);
        return repetition;
      };
      const options = {
        signal,
        upload,
        repeat,
        onChange: this.#changed.bind(this),
        loadRecovery: this.#loadRecovery,
      };
      const downloads = this.#scopes.map((scope) =>
        download(this.#client, this.#database, scope, options),
      );
      // If one fails, the others must not store an old page during the next upload.
      await Promise.allSettled(downloads);
      const areComplete = await Promise.all(downloads);
      await this.#uploader.noteDownload();
      const partial = this.#collections.filter((name) => !this.#holdsForAll(name, areComplete));
      // Nothing tells what has changed in a collection that is not copied.
      if (partial.length) this.#emit("change");
      const error = this.#uploader.suspensionError;
      // The loop must begin to poll.
      if (error && !this.state.error) this.#syncSoon();
      this.#set({ isOnline: true, error, partial, syncedAt: new Date().toISOString() });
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
      const hasResponse = error instanceof GrapevineError && error.kind !== "unreachable";
      const isDiskFull = /** @type {Error} */ (error).name === "QuotaExceededError";
      this.#set({
        isOnline: isDiskFull ? this.state.isOnline : hasResponse,
        error: /** @type {GrapevineError} */ (error),
      });
      throw error;
    }
  }

  /** @param {import("./upload.js").SentEdits} sent */
  async #onSent(sent) {
    await this.#changed([...sent.merged, ...sent.failed]);
    for (const [name, detail] of Object.entries(sent)) if (detail.length) this.#emit(name, detail);
  }

  /**
   * Tells this tab and the others that data or edits have changed.
   * @param {CopyChange[]} [changes] Without them, anything may have changed.
   * @param {Partial<CopyState>} [counts] Without them, the copy counts again.
   */
  async #changed(changes, counts) {
    if (this.#isClosed) return;
    this.#emit("rows", changes);
    this.#database.broadcast(changes?.map(({ collection, key }) => ({ collection, key })));
    if (counts) this.#set(counts);
    else await this.#count();
    this.#emit("change");
  }

  async #count() {
    if (this.#isClosed) return;
    await this.#database.read(["edits", "outcomes", "meta"], async ({ edits, outcomes, meta }) => {
      const [waiting, unread, last, ...progress] = await Promise.all([
        edits.count(),
        outcomes.count(),
        outcomes.lastKey(),
        ...this.#scopes.map((scope) => readProgress(meta, scope)),
      ]);
      let { failed } = this.state;
      // Keys only rise, so the outcomes are the same if their number and their last key are.
      const outcomeKeys = `${unread} ${last}`;
      if (outcomeKeys !== this.#outcomeKeys)
        failed = unread - (await outcomes.list()).filter(isMerged).length;
      this.#outcomeKeys = outcomeKeys;
      const areComplete = progress.map((one) => (one.detour ?? one).isComplete);
      const isBehind = progress.some(({ detour }) => detour);
      const deferred = progress.flatMap(deferredKeys).length;
      // The loop must begin to poll.
      if ((isBehind && !this.state.isBehind) || (deferred && !this.state.deferred))
        this.#syncSoon();
      const complete = this.#collections.filter((name) => this.#holdsForAll(name, areComplete));
      this.#set({ waiting, unread, failed, complete, isBehind, deferred });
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
