// A copy of the data on the device, for reads and edits without a network.
//
// This folder has the parts for applications: users, typed records and live queries.

import { checkPlatform } from "../../platform.js";
import { checkOptions } from "../../util.js";
import { discard, retry } from "../sync/pending.js";
import { runBatch } from "./batch.js";
import { Collection } from "./collection.js";
import { MAX_FOLDERS } from "./folders.js";
import { Live, LiveCounter } from "./live.js";
import { Session } from "./session.js";
import { guardOf, liveMembers, share } from "./sharing.js";

/** @import { Grapevine } from "../../grapevine.js" */
/** @import { FolderRole, FolderState, PendingChange, ReadValue } from "../../types.js" */
/** @import { Attachment, CopyOptions, CopyState, CopyValue, Edit } from "../../types.js" */

/**
 * A copy of the cluster's data on this device. Reads and edits work without a network. Edits are
 * kept on the disk until a node has merged them, and take effect once, however often and through
 * whichever node they are sent. A change that a node refuses stays on its record.
 *
 * Each user has their own data and edits. The access token of the client says who the user is.
 *
 * It sends the event `change` when data or edits change, `state` when its state changes,
 * `merged` with the edits that a node has applied, and `refused` with the others.
 */
export class LocalCopy extends EventTarget {
  #session;
  #options;
  /** @type {Map<string, unknown>} */
  #collections = new Map();
  /** @type {Map<string, LiveCounter>} */
  #counters = new Map();
  /** @type {Live<CopyState> | undefined} */
  #status;
  /** A collection in one of these folders is no mistake, even before `follow` has resolved. @type {Set<string>} */
  #namedFolders = new Set();

  /**
   * Opens a copy, and keeps it synchronized until it is closed.
   * @param {Grapevine} client
   * @param {CopyOptions} [options]
   */
  static async open(client, options = {}) {
    checkPlatform();
    const { storage = globalThis.indexedDB } = options;
    if (typeof storage?.open !== "function" || "prepare" in storage)
      throw new TypeError(
        "a local copy needs IndexedDB or SQLite: outside a browser, pass the option " +
          '{ storage: sqliteStorage(new Database("copy.db")) }',
      );
    if (!client.token) await client.renewToken();
    const copy = new LocalCopy(client, options);
    try {
      await copy.#session.ready;
    } catch (error) {
      copy.close();
      throw error;
    }
    return copy;
  }

  /** Use `open`. @param {Grapevine} client @param {CopyOptions} options */
  constructor(client, options) {
    super();
    this.#options = options;
    this.#session = new Session(client, options, this);
  }

  get state() {
    return /** @type {CopyState} */ (this.#session.store?.state);
  }

  /**
   * The `sub` of the user's JWT as it stands in keys, such as `users/{sub}/`. `decodeURIComponent`
   * turns it back. It is undefined without such a user.
   */
  get userSegment() {
    return this.#session.userSegment;
  }

  /** Names the copy of the current user for a `StoredCopy`. It is undefined without a user. */
  get id() {
    return this.#session.database;
  }

  /** For other entries of this package. @internal */
  get session() {
    return this.#session;
  }

  /** `state` as a live value. */
  get status() {
    this.#status ??= new Live(this.state, (set) => {
      const update = () => set(this.state);
      this.addEventListener("state", update);
      update();
      return () => this.removeEventListener("state", update);
    });
    return this.#status;
  }

  /**
   * Returns the maps under `prefix` as records. Nothing checks at run time that they have type `T`.
   * @template {object} [T=Record<string, unknown>]
   * @param {string} prefix
   * @param {import("./collection.js").CollectionOptions<NoInfer<T>>} [options]
   * @returns {Collection<T>}
   */
  collection(prefix, options = {}) {
    checkOptions(options, ["indexes", "subfolders"], "a collection");
    const { indexes = [], subfolders = true } = options;
    this.#checkCopied("maps", prefix);
    const id = JSON.stringify([prefix, Boolean(subfolders)]);
    if (!this.#collections.has(id))
      this.#collections.set(id, new Collection(this.#session, { prefix, isFlat: !subfolders }));
    const collection = /** @type {Collection<T>} */ (this.#collections.get(id));
    collection.addIndexes(indexes);
    return collection;
  }

  /** Returns the same object for the same key. @param {string} key */
  counter(key) {
    this.#checkCopied("counters", key);
    const counter = this.#counters.get(key) ?? new LiveCounter(this.#session, key);
    this.#counters.set(key, counter);
    return counter;
  }

  /**
   * Lets others use one of the user's folders. Like any edit, it works without a network. The role
   * of each member is a pending change of its own. A guard that is set aside as `deleted` comes
   * back without its members.
   * @param {string} prefix The folder, such as `users/ann/boards/7/`.
   * @param {string} member A claim of their JWT and its value, such as `email:bob@example.org`.
   * @param {FolderRole} role With `own`, they read all, and write only under
   *   `<folder><kind>/<userSegment>/`. `none` revokes a share.
   */
  async share(prefix, member, role) {
    this.#checkCopied("maps", guardOf(prefix));
    return share(this.#session, guardOf(prefix), member, role);
  }

  /** Returns the members of one of the user's folders, as a live value. @param {string} prefix */
  members(prefix) {
    return liveMembers(this.#session, guardOf(prefix));
  }

  /**
   * Copies a folder that somebody shares with the user, until `unfollow`. Resolves with `folder`
   * when the device has noted that, and does not wait for the download.
   * @param {string} prefix
   */
  async follow(prefix) {
    const folder = this.folder(prefix);
    const { folders } = await this.#session.writableStore();
    if (await folders?.follow(prefix)) return folder;
    // A folder that is still loading may turn out to be denied, and then does not count.
    const { database } = this.#session;
    if (Object.values(this.state.folders).includes("loading")) await this.sync().catch(() => {});
    const store = await this.#session.writableStore();
    if (database === this.#session.database && (await store.folders?.follow(prefix))) return folder;
    throw new RangeError(`a copy follows at most ${MAX_FOLDERS} folders: unfollow one first`);
  }

  /**
   * Removes a folder from the device, and with `keepFollowedIn` from the user's other devices. Its
   * pending changes stay.
   * @param {string} prefix
   */
  async unfollow(prefix) {
    await (await this.#session.ready).folders?.unfollow(prefix);
    await this.#session.settle();
  }

  /**
   * Returns the state of a folder as a live value. It is undefined unless the copy follows it.
   * @param {string} prefix
   * @returns {Live<FolderState | undefined>}
   */
  folder(prefix) {
    guardOf(prefix);
    this.#namedFolders.add(prefix);
    const read = () => this.state.folders[prefix];
    return new Live(read(), (set) => this.status.subscribe(() => set(read())));
  }

  /** @param {string} collection @param {string} start */
  #checkCopied(collection, start) {
    const { collections = [collection], prefix = "" } = this.#options;
    const overlaps = [prefix, ...this.#namedFolders, ...Object.keys(this.state.folders)]
      .flat()
      .some((ours) => start.startsWith(ours) || ours.startsWith(start));
    if (!overlaps || !collections.includes(collection))
      throw new RangeError(`the copy has no ${collection} under ${start}: add them to its options`);
  }

  /**
   * Returns an entity, with the edits that wait. A set has its `members`. If the copy lacks it, this
   * waits for the first download, unless a request fails.
   * @template {string} C
   * @param {C} collection
   * @param {string} key
   * @returns {Promise<CopyValue<C> | undefined>}
   */
  async get(collection, key) {
    const read = async () => (await this.#session.ready).get(collection, key);
    return this.#session.find(collection, key, read);
  }

  /**
   * Returns entities by key, with the edits that wait.
   * @template {string} C
   * @param {C} collection
   * @param {string | string[]} [keys] The prefix of their keys, or the keys.
   */
  async list(collection, keys = "") {
    const store = await this.#session.ready;
    const entities = await store.read(collection, keys);
    return entities.filter(({ key }) => !store.folders?.isList(collection, key));
  }

  /**
   * Edits an entity of any collection. Resolves when the edit is on the disk of this device. Rejects
   * with a `TypeError` if it cannot be sent.
   * @param {Edit} edit
   * @param {ReadValue} [read] The entity as the person saw it. Without it, a patch or a put of a map
   *   or a contact replaces only the values that this copy has written.
   */
  edit(edit, read) {
    return this.#session.write([{ edit, read }]);
  }

  /**
   * Stores up to 1,000 edits together: this device, and later a node, takes all of them or none.
   * If `build` throws, nothing is stored. Reads do not see the edits until this resolves. A count
   * never applies twice. If it is refused after a lost response, the counter shows the value of the
   * nodes, which may contain it.
   * @param {(batch: import("./batch.js").Batch) => unknown} build It may be asynchronous.
   * @returns {Promise<void>}
   */
  batch(build) {
    return runBatch(this.#session, (key) => this.counter(key), build);
  }

  /**
   * Keeps an entity that was read from a node, if its collection is too large for a copy.
   * @param {string} collection
   * @param {string} key
   * @param {unknown} value
   */
  async keep(collection, key, value) {
    return (await this.#session.ready).keep(collection, key, value);
  }

  /**
   * Returns the work that no node shows: the changes that wait, were refused or are set aside.
   * @param {{ collection: string, key: string }} [entity] Without it, those of all entities.
   */
  async pending(entity) {
    return (await this.#session.ready).pending(entity);
  }

  /**
   * Drops a pending change, and the whole batches in which it is. If those have other records, it
   * rejects with the kind `in-batch` and their `keys`, unless `with` names all of them.
   * @param {PendingChange} change
   * @param {{ with?: readonly string[] }} [options]
   */
  discard(change, options) {
    return this.#session.changeQueue((tables) => discard(tables, change, options?.with));
  }

  /**
   * Sends a change that was refused or is set aside, as a new edit of a refused record also does.
   * The change keeps its time, unless it was `lost`.
   * @param {PendingChange} change
   */
  retry(change) {
    return this.#session.changeQueue((tables) => retry(tables, change));
  }

  /** Returns the files that wait, are uploading, or were refused. */
  async unsentFiles() {
    return (await this.#session.files.current()).unsent();
  }

  /** Removes a file from this device, even if it is unsent. @param {Attachment} attachment */
  async discardFile(attachment) {
    return (await this.#session.files.current()).discard(attachment);
  }

  /** Discards all pending changes and all unsent files. */
  async discardAll() {
    const [store, files] = await Promise.all([this.#session.ready, this.#session.files.current()]);
    await store.discardAll();
    for (const { attachment } of await files.unsent()) await files.discard(attachment);
  }

  /** Sends the edits that wait, and gets the changes of others. Rejects if no node responds. */
  sync() {
    return this.#session.sync();
  }

  /** Like `sync`, and waits until each file is sent or refused. Call it before a program ends. */
  async flush() {
    await this.sync();
    await (await this.#session.files.current()).flush();
  }

  /** Ends the synchronization. Edits that wait stay, until the copy is opened again. */
  close() {
    this.#session.close();
  }

  /**
   * Signs the user out in all tabs, and deletes their copied data. Pending changes
   * stay for their next sign-in. The copy goes on when the client gets a token.
   *
   * With an empty token, a copy refuses edits if it has had a user, if a node has asked for a
   * token, or if `token` is a function and the copy has never synchronized without one.
   */
  clear() {
    return this.#session.signOut("clear");
  }

  /** Like `clear`, but it also deletes all edits of the user. */
  delete() {
    return this.#session.signOut("delete");
  }
}
