// A copy of the data in IndexedDB, for reads and edits without a network.

import { applyEdit } from "./edits.js";
import { GrapevineError } from "./error.js";
import { setBounded, sleep, throttle, uuid } from "./util.js";

/** @import { Grapevine } from "./grapevine.js" */
/** @import { Change, Conflict, CopyState, Edit, LostField } from "./types.js" */
/** @import { Outcome, PendingEdit, SetMember, StoredEntity } from "./types.js" */

/** Maximum number of entities of a copy, unless its options say otherwise. */
const MAX_ENTITIES = 20_000;
/** A request takes this many edits, and about this many characters. */
const MAX_EDITS = 500;
const MAX_EDITS_CHARS = 2_000_000;

/**
 * Entities in different partitions can have equal versions.
 * @param {Edit} edit
 * @param {string | undefined} version
 */
const versionKey = (edit, version) => JSON.stringify([edit.collection, rowKey(edit), version]);
/** How many outcomes are kept until somebody has read them. */
const MAX_OUTCOMES = 200;
/** The longest pause before the copy tries again. */
const MAX_RETRY_MS = 30_000;
/** Changes that arrive within this time are read together. */
const CHANGES_PAUSE_MS = 150;

/**
 * A copy of the cluster's data in this browser. Reads and edits work without a network. Edits are
 * kept on the disk until a node has merged them, and take effect once, however often and through
 * whichever node they are sent.
 *
 * It sends the event `change` when data or edits change, `state` when its state changes, and
 * `merged` with the edits that a node has taken. All tabs share one copy.
 */
export class LocalCopy extends EventTarget {
  #client;
  #database;
  #collections;
  #prefix;
  #maxEntities;
  #channel;
  #closing = new AbortController();
  /** @type {Promise<void> | undefined} */
  #running;
  /**
   * The next synchronization. It begins when the running one has ended.
   * @type {Promise<void> | undefined}
   */
  #queued;
  #isDue = false;
  #maxEdits = MAX_EDITS;
  /**
   * The version after an edit of this client was merged, by the version before.
   * @type {Map<string, string>}
   */
  #versions = new Map();
  /** @type {() => void} */
  #wake = () => {};
  /** @type {CopyState} */
  state = { isOnline: true, partial: [], waiting: 0, unread: 0 };

  /**
   * Opens the copy `name`, and keeps it synchronized until it is closed.
   * @param {Grapevine} client
   * @param {{ name?: string, collections?: string[], prefix?: string, maxEntities?: number }}
   *   [options] `prefix` limits the copy to keys that begin with it, and `maxEntities` is the limit
   *   of each collection.
   */
  static async open(client, options = {}) {
    const { name = "grapevine", collections = ["contacts", "counters", "kv", "maps", "sets"] } =
      options;
    const { prefix = "", maxEntities = MAX_ENTITIES } = options;
    const request = indexedDB.open(name, 1);
    request.onupgradeneeded = () => {
      request.result.createObjectStore("entities", { keyPath: ["collection", "key"] });
      const edits = request.result.createObjectStore("edits", {
        keyPath: "seq",
        autoIncrement: true,
      });
      edits.createIndex("entity", ["collection", "key"]);
      request.result.createObjectStore("outcomes", { keyPath: "seq", autoIncrement: true });
      request.result.createObjectStore("meta");
    };
    const copy = new LocalCopy(client, await resultOf(request), {
      name,
      collections,
      prefix,
      maxEntities,
    });
    await copy.#count();
    copy.#keepInSync();
    return copy;
  }

  /**
   * @param {Grapevine} client
   * @param {IDBDatabase} database
   * @param {{ name: string, collections: string[], prefix: string, maxEntities: number }} options
   */
  constructor(client, database, { name, collections, prefix, maxEntities }) {
    super();
    this.#client = client;
    this.#database = database;
    this.#collections = collections;
    this.#prefix = prefix;
    this.#maxEntities = maxEntities;
    this.#channel = new BroadcastChannel(`grapevine ${name}`);
    this.#channel.onmessage = () => this.#count().then(() => this.#emit("change"));
    // Another tab deletes the copy.
    database.onversionchange = () => this.close();
  }

  /** Ends the synchronization. What waits stays, until the copy is opened again. */
  close() {
    this.#closing.abort();
    this.#wake();
    this.#channel.close();
    this.#database.close();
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
    const members = IDBKeyRange.bound(
      [collection, key + MEMBER_SEPARATOR],
      [collection, `${key}${MEMBER_SEPARATOR}\uffff`],
    );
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
    const range = IDBKeyRange.bound([collection, prefix], [collection, `${prefix}\uffff`]);
    return this.#read(collection, range, range);
  }

  /** @param {string} collection @param {IDBKeyRange} stored @param {IDBKeyRange} edited */
  async #read(collection, stored, edited) {
    const { entities, edits } = this.#stores("readonly", "entities", "edits");
    const [rows, waiting] = await Promise.all([
      resultOf(entities.getAll(stored)),
      resultOf(edits.index("entity").getAll(edited)),
    ]);
    const values = new Map(rows.map(({ key, value }) => [key, value]));
    waiting.sort((one, other) => one.seq - other.seq);
    for (const edit of waiting) values.set(rowKey(edit), applyEdit(values.get(rowKey(edit)), edit));
    const listed = [...values]
      .map(([key, value]) => ({ key, value }))
      .filter(({ value }) => value !== undefined);
    if (waiting.length) listed.sort((one, other) => (one.key < other.key ? -1 : 1));
    return collection === "sets" ? withMembers(listed) : listed;
  }

  /**
   * Edits an entity. Resolves when the edit is on the disk of this device; it is sent as soon as a
   * node can be reached.
   * @param {Edit} edit
   * @param {any} [read] The contact, key-value or map as the person saw it, if it came from a node.
   *   The edit replaces all that it contains.
   */
  async edit(edit, read) {
    const { entities, edits } = this.#stores("readwrite", "entities", "edits");
    const { collection, key } = edit;
    const stored = /** @type {StoredEntity | undefined} */ (
      await resultOf(entities.get([collection, rowKey(edit)]))
    );
    if (read && !stored) entities.put({ collection, key, value: read });
    let version = read?.version ?? stored?.value.version;
    while (this.#versions.has(versionKey(edit, version)))
      version = this.#versions.get(versionKey(edit, version));
    // A counter remembers a limited number of edits. So counts become one edit while no node can
    // know of them.
    const last =
      collection === "counters" &&
      (await resultOf(edits.index("entity").getAll([collection, key]))).at(-1);
    const by =
      last && !last.isSent && last.op === edit.op ? (last.by ?? 1) + (edit.by ?? 1) : undefined;
    const joined = Number.isSafeInteger(by) && { by, seq: last.seq };
    edits.put({ ...edit, id: uuid(), at: new Date().toISOString(), version, ...joined });
    await committed(edits);
    await this.#changed();
    this.sync().catch(() => {});
  }

  /**
   * Keeps an entity that was read from a node, if its collection is too large for a copy.
   * @param {string} collection
   * @param {string} key
   * @param {any} value
   */
  async keep(collection, key, value) {
    if (!this.state.partial.includes(collection)) return;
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

  /** Returns what became of edits that were not simply applied. @returns {Promise<Outcome[]>} */
  outcomes() {
    return resultOf(this.#stores("readonly", "outcomes").outcomes.getAll());
  }

  /** Forgets an outcome that somebody has read. @param {number} seq */
  async forget(seq) {
    await resultOf(this.#stores("readwrite", "outcomes").outcomes.delete(seq));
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
    try {
      // Counts that were sent cannot be joined any more, even if the request failed. So a node must
      // respond first.
      const needsProbe =
        !this.state.isOnline && (await this.edits()).some((edit) => edit.collection === "counters");
      if (needsProbe) await this.#client.request("GET", "/healthz");
      while (await this.#send());
      const areComplete = await Promise.all(
        this.#collections.map((collection) => this.#receive(collection)),
      );
      const partial = this.#collections.filter((_, index) => !areComplete[index]);
      // Nothing tells what has changed in a collection that is not copied.
      if (partial.length) this.#emit("change");
      this.#set({ isOnline: true, error: undefined, partial, syncedAt: new Date().toISOString() });
    } catch (error) {
      if (this.#closing.signal.aborted) return;
      const hasResponse = error instanceof GrapevineError && error.status > 0;
      this.#set({ isOnline: hasResponse, error: /** @type {GrapevineError} */ (error) });
      throw error;
    }
  }

  /** Sends some of the edits that wait. Returns false if there are none. */
  async #send() {
    const queue = this.#stores("readwrite", "edits").edits;
    const waiting = await resultOf(queue.getAll(null, this.#maxEdits));
    let chars = 0;
    const batch = waiting.filter((edit, index) => {
      chars += JSON.stringify(edit).length;
      return chars < MAX_EDITS_CHARS || index === 0;
    });
    if (batch.length === 0) {
      this.#maxEdits = MAX_EDITS;
      return false;
    }
    const counts = batch.filter((edit) => edit.collection === "counters" && !edit.isSent);
    for (const count of counts) queue.put({ ...count, isSent: true });
    await committed(queue);
    const edits = batch.map(({ seq, isSent, ...edit }) => edit);
    const json = { now: new Date().toISOString(), edits };
    let results;
    try {
      ({ results } = await this.#client.request("POST", "/v1/merge", { json, repeatable: true }));
    } catch (error) {
      const { status, message, field } = /** @type {GrapevineError} */ (error);
      if (![400, 403, 413, 422].includes(status) || field === "Origin") throw error;
      // One edit must not hold up the others.
      this.#maxEdits = 1;
      if (batch.length > 1) return true;
      results = [{ status: "rejected", why: message }];
    }
    for (const [index, result] of results.entries()) {
      if (result.status === "already_there") result.later = await this.#lostFields(batch[index]);
    }
    const {
      entities,
      edits: pending,
      outcomes,
    } = this.#stores("readwrite", "entities", "edits", "outcomes");
    for (const [index, result] of results.entries()) {
      const edit = batch[index];
      const entity = [edit.collection, rowKey(edit)];
      // Another tab may have sent it too.
      if (!(await resultOf(pending.get(edit.seq)))) continue;
      pending.delete(edit.seq);
      const { status, later, why, version } = result;
      if (later || !["applied", "already_there"].includes(status))
        outcomes.add({ edit, status, later, why });
      if (version && edit.version && version !== edit.version) {
        // An edit that undoes an earlier one can lead back to an earlier version.
        this.#versions.delete(versionKey(edit, version));
        setBounded(this.#versions, versionKey(edit, edit.version), version);
      }
      if (status !== "applied") continue;
      const stored = await resultOf(entities.get(entity));
      const value = applyEdit(stored?.value, edit);
      if (value === undefined) entities.delete(entity);
      else
        entities.put({
          ...stored,
          collection: edit.collection,
          key: entity[1],
          value: { ...value, ...(version && { version }) },
        });
      // Later edits of the same entity were made with this one in view.
      for (const next of await resultOf(
        pending.index("entity").getAll([edit.collection, edit.key]),
      ))
        if (rowKey(next) === entity[1]) pending.put({ ...next, version: version ?? next.version });
    }
    const surplus = (await resultOf(outcomes.count())) - MAX_OUTCOMES;
    if (surplus > 0)
      for (const key of await resultOf(outcomes.getAllKeys(null, surplus))) outcomes.delete(key);
    await this.#changed();
    this.dispatchEvent(new CustomEvent("merged", { detail: batch }));
    return true;
  }

  /**
   * Returns the fields in which an edit lost. A node says that once, and the response may have been
   * lost.
   * @param {PendingEdit} edit
   */
  async #lostFields({ collection, key, patch }) {
    if (!patch) return undefined;
    let later;
    if (collection === "maps") {
      const fields = await this.#client.maps.get(key);
      const { items } = fields ? await this.#client.maps.conflicts(key) : { items: [] };
      const isOurs = (/** @type {LostField} */ { field, value }) =>
        JSON.stringify(patch[field]) === JSON.stringify(value);
      later = items.filter(isOurs).map(({ field, at }) => ({ field, value: fields?.[field], at }));
    } else {
      const { items } = await this.#client.contacts.conflicts(key);
      const isOurs = (/** @type {Conflict} */ { field, element, value }) =>
        element ? element in (patch[field] ?? {}) : patch[field] === value;
      later = items
        .filter(isOurs)
        .map(({ field, shown }) => ({ field, value: shown.value, at: shown.at }));
    }
    return later.length ? later : undefined;
  }

  /**
   * Gets the changes of a collection since the last time. Returns false if it is too large.
   * @param {string} collection
   */
  async #receive(collection) {
    const progress = await resultOf(this.#stores("readonly", "meta").meta.get(collection));
    let { since, round, isComplete, tooLargeFor } = progress ?? {
      round: 0,
      isComplete: false,
      tooLargeFor: 0,
    };
    if (tooLargeFor >= this.#maxEntities) return false;
    const all = IDBKeyRange.bound([collection], [collection, []]);
    for (let next = true; next; ) {
      let page;
      try {
        const query = { collection, prefix: this.#prefix, since, limit: 1_000 };
        page = await this.#client.request("GET", "/v1/changes", { query });
      } catch (error) {
        const { kind } = /** @type {GrapevineError} */ (error);
        // The access token does not allow this collection, so there is nothing to copy.
        if (kind === "forbidden") return true;
        if (!since || kind !== "gone") throw error;
        // The position is too old. Everything is read again; what is not there any more is deleted
        // at the end.
        [since, round, isComplete] = [undefined, round + 1, false];
        continue;
      }
      // A removed member that is long, or no text, has no name in the list. So everything is read
      // again.
      if (
        isComplete &&
        page.items.some(
          (/** @type {Change} */ { deleted, value }) => deleted && value?.member === null,
        )
      ) {
        [since, round, isComplete] = [undefined, round + 1, false];
        continue;
      }
      const { entities, meta } = this.#stores("readwrite", "entities", "meta");
      for (const change of page.items) {
        const { deleted, value } = change;
        const key = rowKey(change);
        if (deleted) entities.delete([collection, key]);
        else entities.put({ collection, key, value, round });
      }
      since = page.token;
      next = page.next !== null;
      if (!next && !isComplete) {
        isComplete = true;
        const stored = round > 0 ? await resultOf(entities.getAll(all)) : [];
        for (const { key, round: last } of stored)
          if (last !== round) entities.delete([collection, key]);
      }
      if ((await resultOf(entities.count(all))) > this.#maxEntities) {
        entities.delete(all);
        tooLargeFor = this.#maxEntities;
        next = false;
      }
      await resultOf(meta.put({ since, round, isComplete, tooLargeFor }, collection));
      if (page.items.length) await this.#changed();
    }
    return tooLargeFor < this.#maxEntities;
  }

  /**
   * Synchronizes when something changes here or there, and tries again while no node can be
   * reached.
   */
  async #keepInSync() {
    const { signal } = this.#closing;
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
    const changes = this.#client.watch(filter, (change) => isOurs(change) && soon(), {
      onState: soon,
      onGap: soon,
      onError: () => {},
    });
    signal.addEventListener("abort", () => changes.close());
    for (let backoffMs = 1_000; !signal.aborted; ) {
      this.#isDue = false;
      const failed = await this.sync().then(
        () => false,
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
    if (!this.#closing.signal.aborted) this.#channel.postMessage("change");
  }

  async #count() {
    if (this.#closing.signal.aborted) return;
    const { edits, outcomes } = this.#stores("readonly", "edits", "outcomes");
    const [waiting, unread] = await Promise.all([
      resultOf(edits.count()),
      resultOf(outcomes.count()),
    ]);
    this.#set({ waiting, unread });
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

  /**
   * Begins a transaction, and returns its stores. A write is on the disk when the transaction ends.
   * @param {IDBTransactionMode} mode
   * @param {string[]} names
   * @returns {Record<string, IDBObjectStore>}
   */
  #stores(mode, ...names) {
    const transaction = this.#database.transaction(names, mode, { durability: "strict" });
    return Object.fromEntries(names.map((name) => [name, transaction.objectStore(name)]));
  }
}

/**
 * Waits until a write to a database is on the disk.
 * @param {IDBObjectStore} store
 * @returns {Promise<void>}
 */
function committed({ transaction }) {
  return new Promise((resolve, reject) => {
    transaction.oncomplete = () => resolve();
    transaction.onabort = () => reject(transaction.error);
  });
}

/**
 * Waits for a request to a database.
 * @template T
 * @param {IDBRequest<T>} request
 * @returns {Promise<T>}
 */
function resultOf(request) {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });
}

/** Stands between the key of a set and a member: a copy keeps each member by itself. */
const MEMBER_SEPARATOR = "\u0000";

/**
 * Returns the key under which a copy keeps what a change or an edit is about.
 * @param {any} change
 */
function rowKey({ collection, key, member, value }) {
  return collection === "sets"
    ? key + MEMBER_SEPARATOR + JSON.stringify(member ?? value.member)
    : key;
}

/** Puts the members of each set together. @param {{ key: string, value: any }[]} rows */
function withMembers(rows) {
  /** @type {Map<string, SetMember[]>} */
  const sets = new Map();
  for (const { key: row, value } of rows) {
    const [key] = row.split(MEMBER_SEPARATOR);
    sets
      .set(key, sets.get(key) ?? [])
      .get(key)
      ?.push(value.member);
  }
  return [...sets].map(([key, members]) => ({ key, value: { key, members } }));
}
