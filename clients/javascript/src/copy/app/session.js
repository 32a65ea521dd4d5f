// Keeps the store of the current user open, and replaces it when the user or the rights change.
//
// A store stops before a request can use a token that may be another user's, so the edits of one
// user are never sent in the name of another. A JWT names its user, so the store goes on with a
// renewed one, unless a node says that it has other rights. Without a user, the store is empty and
// takes no edits.

import { GrapevineError } from "../../error.js";
import { throwIfAborted } from "../../platform.js";
import { openDatabase } from "../database.js";
import { checkEdit } from "../edits.js";
import { isSame } from "../merge_patch.js";
import { persistUnsentWork } from "../persistence.js";
import { SyncedStore } from "../synced_store.js";
import {
  ALL_RIGHTS,
  assignDatabase,
  haveSameRights,
  haveSameUser,
  openRegistry,
  readableKeys,
  userSegment,
} from "./accounts.js";
import { CopyFilter } from "./copy_filter.js";
import { Files } from "./files/files.js";
import { Folders } from "./folders.js";
import { checkOwnPrefix, FollowList } from "./follow_list.js";
import { removeForbidden } from "./rights.js";
import { clearedError, guardUntilSignOut, readMark, signedOutError } from "./sign_out.js";
import { StoredCopy } from "./stored_copy.js";

/** @import { Grapevine } from "../../grapevine.js" */
/** @import { CopyChange, CopyOptions, Identity } from "../../types.js" */
/** @import { Database } from "../database.js" */
/** @import { Assignment } from "./accounts.js" */
/** @import { FolderContext } from "./folders.js" */

/**
 * @typedef {import("../sync/enqueue.js").NewEdit & { database?: string }} RecordEdit `database` is the one
 *   from which the record was read.
 */
/**
 * @typedef {object} SignIn
 * @property {string} database
 * @property {string} rights The id of the readable keys.
 * @property {string | null} [mark] See `sign_out.js`. Null after a sign-out. Undefined if the user
 *   signs in again.
 */

/** A copy waits this long for the user of a new token. Then it opens, and goes on asking. */
const IDENTIFY_TIMEOUT_MS = 3_000;
const EVENTS = ["change", "state", "merged", "refused"];

export class Session {
  #options;
  #target;
  #closing = new AbortController();
  /** The current user, or the last one. @type {SignIn | undefined} */
  #signIn;
  /** Tabs announce their sign-ins through it. @type {Awaited<ReturnType<typeof openRegistry>> | undefined} */
  #registry;
  /** True while this tab calls the token function because of such an announcement. */
  #isFollowing = false;
  /** True from a sign-out in this tab until the next token. */
  #awaitsToken = false;
  /** When the browser last cleared the storage. @type {string | undefined} */
  #clearedAt;
  /** True from then until the next token. */
  #isCleared = false;
  /** Ends when the token function has responded after that. @type {Promise<void> | undefined} */
  #recovery;
  /** The token with which `store` has begun. */
  #token = "";
  /** Lets `store` go on with a renewed JWT. @type {(isFollower: boolean) => void} */
  #renew = () => {};
  /** @type {Promise<SyncedStore>} */
  ready;
  /** @type {SyncedStore | undefined} */
  store;
  /** The name of the user's database. Undefined without a user. @type {string | undefined} */
  database;
  /** They get the changed rows, or nothing if any may have changed. @type {Set<(changes?: CopyChange[]) => void>} */
  observers = new Set();
  /** The caches behind the live queries. @type {Set<{ settle: () => Promise<void> }>} */
  caches = new Set();

  /** The key presses that are on their way to the disk. @type {Set<Promise<unknown>>} */
  #saves = new Set();

  /** @param {Grapevine} client @param {CopyOptions} options @param {EventTarget} target */
  constructor(client, options, target) {
    this.client = client;
    const filter = new CopyFilter(options.where);
    checkOwnPrefix(options.keepFollowedIn);
    this.#options = { ...options, filter };
    this.#target = target;
    /** @type {Files} */
    this.files = new Files(this, options);
    this.ready = this.#open(client.token, false, options.identity);
    const { signal } = this.#closing;
    const onSameToken = () => this.#awaitsToken && !this.#isFollowing && this.#onToken();
    client.tokenChanges.addEventListener("change", () => this.#onToken(), { signal });
    client.tokenChanges.addEventListener("repeat", onSameToken, { signal });
  }

  get isStopped() {
    return this.#closing.signal.aborted;
  }

  get userSegment() {
    return this.database && userSegment(this.#token);
  }

  /** Lets `close` and `clear` wait for a save. @param {Promise<unknown>} save */
  noteSave(save) {
    const remove = () => this.#saves.delete(ending);
    /** @type {Promise<unknown>} */
    const ending = save.then(remove, remove);
    this.#saves.add(ending);
  }

  close() {
    if (this.#saves.size) return void Promise.all(this.#saves).then(() => this.#close());
    this.#close();
  }

  #close() {
    this.#closing.abort();
    const close = () => {
      this.store?.close();
      this.#registry?.close();
      this.#registry = undefined;
    };
    close();
    this.ready.then(close, close);
  }

  /** Signs the last user out, in all tabs. @param {"clear" | "delete"} action */
  async signOut(action) {
    if (action === "clear" && this.#saves.size) {
      const { database } = this;
      await Promise.all(this.#saves);
      await this.ready;
      if (database !== this.database)
        throw new Error("await clear() before the next user signs in");
    }
    this.#awaitsToken = true;
    /** @type {Promise<void> | undefined} */
    let removal;
    await this.#reopen(false, async () => {
      if (!this.#signIn) return;
      this.#signIn.mark = null;
      removal = new StoredCopy(this.#signIn.database, this.#options)[action]();
      // The user must leave the screen even if the disk fails.
      await removal.catch(() => {});
    });
    if (this.isStopped) this.close();
    await removal;
  }

  /** Returns the store, or throws if nobody could send an edit that is made now. */
  async writableStore() {
    const store = await this.ready;
    if (this.#isCleared) {
      this.client.renewToken().catch(console.error);
      throw clearedError();
    }
    const { error, complete } = store.state;
    const needsToken =
      !this.database || error?.status === 401 || (this.client.hasTokenFunction && !complete.length);
    if (this.#signIn?.mark === null || (!this.#token && needsToken)) throw signedOutError();
    if (this.database) return store;
    const message = "the user of this access token is unknown: connect to a node once";
    throw new GrapevineError(message, { kind: "unknown-user" });
  }

  /** @param {RecordEdit[]} given @param {Parameters<SyncedStore["write"]>[1]} [options] */
  async write(given, options) {
    const edits = given.map((step) => ({ ...step, edit: checkEdit(step.edit) }));
    const store = await this.writableStore();
    if (given.some(({ database }) => database && database !== this.database))
      throw new Error("the record is from another user or copy: read it again");
    await store.write(edits, options);
    await this.settle();
  }

  /** @param {Parameters<SyncedStore["changeQueue"]>[0]} change */
  async changeQueue(change) {
    await (await this.ready).changeQueue(change);
    await this.settle();
  }

  /**
   * Returns the result of `read`. If that finds nothing, it tries again after the first download.
   * @template T
   * @param {string} collection
   * @param {string} key
   * @param {() => Promise<T | undefined>} read
   */
  async find(collection, key, read) {
    const found = await read();
    if (found !== undefined) return found;
    await this.whenDownloaded(collection, key);
    return read();
  }

  /** See `SyncedStore.whenDownloaded`. @param {string} collection @param {string} prefix */
  async whenDownloaded(collection, prefix) {
    await this.#recovery;
    // A new token replaces the store, and the next one has its own first download.
    for (let ready; ready !== this.ready;) {
      ready = this.ready;
      await (await ready).whenDownloaded(collection, prefix);
    }
  }

  /** Waits until the live queries have all changes so far. */
  async settle() {
    await Promise.all([...this.caches].map((cache) => cache.settle()));
  }

  async sync() {
    this.files.retry();
    if (this.#isCleared) await this.client.renewToken();
    for (let ready; ready !== this.ready;) {
      ready = this.ready;
      await (await ready).sync();
    }
    await this.settle();
  }

  /** A token from the application ends a sign-out. */
  #onToken() {
    if (this.isStopped) return;
    const isFollower = this.#isFollowing;
    this.#awaitsToken &&= isFollower;
    this.#isCleared = false;
    const isRunning = this.database && this.store?.signal.aborted === false;
    if (isRunning && haveSameUser(this.#token, this.client.token)) return this.#renew(isFollower);
    this.#reopen(isFollower, () => {
      const hasNoUser = !this.database || this.#signIn?.mark === null;
      if (this.#signIn && hasNoUser && !isFollower) this.#signIn.mark = undefined;
    });
  }

  /**
   * The list of accounts is gone. No copy deletes it, so the browser has cleared the storage. That
   * may be a sign-out, so the token in memory must not download the data again.
   */
  async #onCleared() {
    this.#registry = undefined;
    if (this.isStopped || this.#awaitsToken) return;
    this.#awaitsToken = true;
    this.#isCleared = true;
    this.#clearedAt = new Date().toISOString();
    await this.#reopen(true);
    if (this.client.hasTokenFunction) await this.client.renewToken();
    else if (!this.client.token) this.#onToken();
  }

  /**
   * Another tab has a new user or new rights, so the token function may have them too.
   * @param {Partial<SignIn> & { previous?: string }} announcement Another process sends none.
   */
  async #follow({ database, mark, previous } = {}) {
    await this.ready;
    const ours = this.#signIn;
    if (this.isStopped) return;
    if (ours && ours.database === database && ours.mark !== mark)
      this.#reopen(true, () => Object.assign(ours, { mark }));
    else if (this.database && this.database !== previous) return;
    this.#isFollowing = true;
    await this.client.renewToken().finally(() => {
      this.#isFollowing = false;
    });
  }

  /**
   * @param {boolean} isFollower If true, it announces nothing, so two tabs cannot alternate.
   * @param {() => unknown} [prepare] Runs after the earlier calls have ended.
   */
  #reopen(isFollower, prepare) {
    this.store?.stop();
    const { token } = this.client;
    const open = async () => {
      this.store?.stop();
      await prepare?.();
      return this.#open(token, isFollower);
    };
    this.ready = this.ready.then(open, open);
    this.ready.catch((error) => this.isStopped || console.error(error));
    return this.ready;
  }

  /**
   * @param {string} token
   * @param {boolean} isFollower
   * @param {Identity} [assumed] It chooses the database. A node must still confirm the rights.
   */
  async #open(token, isFollower, assumed) {
    const { name = "grapevine", storage } = this.#options;
    /** @type {Identity | null | undefined} */
    let identity;
    const isCleared = this.#isCleared;
    let assignment = isCleared ? undefined : await assignDatabase(name, token, assumed, storage);
    if (!assignment && token && !isCleared) {
      // `verify` asks again, and reports the error.
      const timeout = AbortSignal.timeout(IDENTIFY_TIMEOUT_MS);
      identity = await this.#identify(token, timeout).catch(() => null);
      assignment = await assignDatabase(name, token, identity, storage);
    }
    this.#registry ??= Object.assign(await openRegistry(name, storage), {
      onMessage: (/** @type {any} */ data) => this.#follow(data).catch(console.error),
      onClose: () => {
        this.#recovery = this.#onCleared().catch(console.error);
      },
    });
    const readable = readableKeys(assignment?.rights);
    const own = assignment && (await this.#openSignedIn(assignment, isFollower));
    // Edits without an owner need no hiding.
    const current = own || !token ? assignment?.database : undefined;
    const database = own ?? (await openDatabase(current ?? `${name} unknown`, storage));
    /** The last token whose rights a node has confirmed. */
    let verified = own && !token ? token : undefined;
    const verifyToken = async (/** @type {string} */ latest) => {
      const known = latest === token && verified === undefined ? identity : undefined;
      const next = known ?? (await this.#identify(latest, this.#closing.signal));
      if (!next || store !== this.store) return;
      if (!latest) throw signedOutError();
      const confirmed = await assignDatabase(name, latest, next, storage);
      const isUnchanged =
        confirmed?.database === current &&
        readableKeys(confirmed?.rights).id === readable.id &&
        haveSameRights(identity ?? next, next);
      if (isUnchanged) await removeForbidden(database, readable);
      else if (!this.isStopped) this.#reopen(isFollower);
      [identity, verified] = [next, latest];
    };
    /** @type {Promise<void> | undefined} */
    let verifying;
    const verify = async () => {
      while (verified !== this.client.token && !store.signal.aborted) {
        verifying ??= verifyToken(this.client.token).finally(() => {
          verifying = undefined;
        });
        await verifying;
      }
    };
    const client = withVerifiedReads(this.client, verify);
    const access = { ...readable, verify };
    const user = { segment: own && userSegment(token), rights: assignment?.rights, access };
    const list = FollowList.of(this.#options.keepFollowedIn, user);
    const createFolders = (/** @type {FolderContext} */ context) =>
      new Folders(context, this.files, list);
    /** @type {SyncedStore} */
    const store = new SyncedStore(client, database, { ...this.#options, createFolders }, access);
    persistUnsentWork(store);
    if (own) this.#guard(own);
    const isOutdated = !haveSameUser(token, this.client.token) || isCleared || this.#isCleared;
    if (isOutdated || this.isStopped || (assignment && !own)) store.stop();
    if (this.#clearedAt)
      store.setState({ clearedAt: this.#clearedAt, error: isCleared ? clearedError() : undefined });
    this.database = current;
    this.#token = token;
    this.#renew = (follows) => {
      isFollower = follows;
      // A share can name a claim that gives no right.
      store.folders?.markStale();
      // New rights must not wait for a slow upload. The next synchronization reports an error.
      verify().catch(() => {});
    };
    this.#replaceStore(store);
    await store.start(this.files.open(store, database, readable.allows));
    this.#target.dispatchEvent(new Event("change"));
    return store;
  }

  /**
   * Opens the database of a user, unless they have signed out since this tab last opened it.
   * @param {Assignment} assignment
   * @param {boolean} isFollower
   */
  async #openSignedIn({ database: name, rights }, isFollower) {
    const previous = this.#signIn;
    const expected = previous?.database === name ? previous.mark : undefined;
    if (expected === null) return undefined;
    const database = await openDatabase(name, this.#options.storage);
    const mark = await readMark(database);
    this.#signIn = { database: name, rights: readableKeys(rights).id, mark };
    if (mark !== (expected ?? mark)) {
      this.#signIn.mark = null;
      database.close();
      return undefined;
    }
    if (!isFollower && !isSame(previous, this.#signIn))
      this.#registry?.broadcast({ ...this.#signIn, previous: previous?.database });
    return database;
  }

  /** @param {Database} database */
  #guard(database) {
    const signIn = /** @type {SignIn} */ (this.#signIn);
    const mark = String(signIn.mark);
    guardUntilSignOut(database, mark, () => {
      if (signIn !== this.#signIn || signIn.mark !== mark || this.isStopped) return;
      signIn.mark = null;
      this.#reopen(true);
    });
  }

  /** @param {SyncedStore} store */
  #replaceStore(store) {
    this.store?.close();
    this.store = store;
    const notify = (/** @type {CopyChange[] | undefined} */ changes) => {
      for (const observer of this.observers) observer(changes);
    };
    for (const name of [...EVENTS, "rows"])
      store.addEventListener(name, (event) => {
        const { detail } = /** @type {CustomEvent} */ (event);
        if (store !== this.store) return;
        if (name === "rows") return notify(detail ?? undefined);
        // No row has changed, but a query may have become complete.
        if (name === "state") notify([]);
        this.#target.dispatchEvent(new CustomEvent(name, { detail }));
      });
    notify(undefined);
  }

  /**
   * Asks a node about `token`. Returns null if the client has had another token meanwhile.
   * @param {string} token
   * @param {AbortSignal} signal
   * @returns {Promise<Identity | null>}
   */
  async #identify(token, signal) {
    const { ready } = this;
    if (token !== this.client.token) return null;
    /** @type {Identity} */
    let info = { name: "", rights: ALL_RIGHTS };
    try {
      info = await this.client.request("GET", "/v1/tokens/self", { signal, withoutSession: true });
    } catch (error) {
      // A cluster without access tokens allows everything.
      if (/** @type {{ kind?: string }} */ (error).kind !== "not-found") throw error;
    }
    return ready === this.ready && token === this.client.token ? info : null;
  }
}

/**
 * Returns `client` for a store. A page has only what its token may read, and the store would take it
 * for all that its own rights allow. So reads wait until the rights of a renewed token are known.
 * @param {Grapevine} client
 * @param {() => Promise<void>} verify Stops the store if the rights have changed.
 */
function withVerifiedReads(client, verify) {
  /** @type {Grapevine["request"]} */
  const request = async (method, path, call) => {
    if (method !== "GET") return client.request(method, path, call);
    await verify();
    const response = await client.request(method, path, call);
    // The client may have repeated the request with a newer token.
    await verify();
    throwIfAborted(call?.signal);
    return /** @type {never} */ (response);
  };
  return new Proxy(client, {
    get(_, name) {
      const member = name === "request" ? request : Reflect.get(client, name);
      return typeof member === "function" ? member.bind(client) : member;
    },
  });
}
