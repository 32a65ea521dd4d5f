// Keeps the store of the current user open, and replaces it when the access token changes.
//
// A store serves one token. It stops before a request can use the next one, so the edits of one
// user are never sent in the name of another.

import { openDatabase } from "../database.js";
import { checkEdit } from "../edits.js";
import { SyncedStore } from "../synced_store.js";
import { ALL_RIGHTS, assignDatabase, readableKeys } from "./accounts.js";
import { ReadVersions } from "./read_versions.js";

/** @import { Grapevine } from "../../grapevine.js" */
/** @import { CopyChange, CopyOptions, Edit } from "../../types.js" */
/** @import { Identity } from "./accounts.js" */

/** A copy waits this long for the user of a new token. Then it opens, and goes on asking. */
const IDENTIFY_TIMEOUT_MS = 3_000;
const EVENTS = ["change", "state", "merged", "failed"];

export class Session {
  #options;
  #target;
  #closing = new AbortController();
  /** @type {Promise<SyncedStore>} */
  ready;
  /** @type {SyncedStore | undefined} */
  store;
  /** The name of the user's database. Undefined while the user is unknown. @type {string | undefined} */
  database;
  versions = new ReadVersions();
  /** They get the changed rows, or nothing if any may have changed. @type {Set<(changes?: CopyChange[]) => void>} */
  observers = new Set();

  /** @param {Grapevine} client @param {CopyOptions} options @param {EventTarget} target */
  constructor(client, options, target) {
    this.client = client;
    this.#options = options;
    this.#target = target;
    this.ready = this.#open(client.token);
    client.tokenChanges.addEventListener("change", () => this.#reopen(), {
      signal: this.#closing.signal,
    });
  }

  get isStopped() {
    return this.#closing.signal.aborted;
  }

  /** Sends no more requests, with any token. */
  stop() {
    this.#closing.abort();
    this.store?.stop();
  }

  close() {
    this.stop();
    this.store?.close();
    this.ready.then(
      (store) => store.close(),
      () => {},
    );
  }

  /**
   * @param {Edit | undefined} given
   * @param {Parameters<SyncedStore["write"]>[1] & { database?: string }} options `database` is the
   *   one from which the record was read.
   */
  async write(given, { database, ...options }) {
    const edit = given && checkEdit(given);
    const store = await this.ready;
    if (!this.database)
      throw new Error("the user of this access token is unknown: connect to a node once");
    if (database && database !== this.database)
      throw new Error("the record is from another user or copy: read it again");
    return store.write(edit, { seen: edit ? this.versions.seenBy(edit) : undefined, ...options });
  }

  async sync() {
    for (let ready; ready !== this.ready; ) {
      ready = this.ready;
      await (await ready).sync();
    }
  }

  #reopen() {
    this.store?.stop();
    const { token } = this.client;
    const open = () => this.#open(token);
    this.ready = this.ready.then(open, open);
    this.ready.catch(console.error);
  }

  /** @param {string} token */
  async #open(token) {
    const { name = "grapevine", storage } = this.#options;
    let isVerified = !token;
    let assignment = await assignDatabase(name, token, undefined, storage);
    if (!assignment) {
      // `verify` asks again, and reports the error.
      const identity = await this.#identify(token, AbortSignal.timeout(IDENTIFY_TIMEOUT_MS)).catch(
        () => null,
      );
      isVerified = identity !== null;
      assignment = await assignDatabase(name, token, identity, storage);
    }
    const readable = readableKeys(assignment?.rights);
    const verify = async () => {
      if (isVerified) return;
      const identity = await this.#identify(token, this.#closing.signal);
      if (!identity) return;
      const current = await assignDatabase(name, token, identity, storage);
      isVerified = true;
      const isSame =
        current?.database === assignment?.database &&
        readableKeys(current?.rights).id === readable.id;
      if (!isSame && !this.isStopped) this.#reopen();
    };
    const database = await openDatabase(assignment?.database ?? `${name} unknown`, storage);
    const store = new SyncedStore(this.client, database, this.#options, { ...readable, verify });
    if (token !== this.client.token || this.isStopped) store.stop();
    if (assignment?.database !== this.database) this.versions = new ReadVersions();
    this.database = assignment?.database;
    this.#replaceStore(store);
    await store.start();
    this.#target.dispatchEvent(new Event("change"));
    return store;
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
        if (name === "rows") notify(detail ?? undefined);
        else this.#target.dispatchEvent(new CustomEvent(name, { detail }));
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
    return ready === this.ready ? info : null;
  }
}
