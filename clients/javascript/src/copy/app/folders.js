// The shared folders that a copy follows. Each is one more scope for each collection, with its own
// positions. `docs/design/sharing.md` explains the rules.
//
// Nodes hear of a share or a revocation at different times, and a device moves between them. So only
// a node that is not behind can make it drop a folder. It then awaits the position of that denial,
// so that no node which lacks the revocation brings the folder back.

import { sleep } from "../../util.js";
import { prefixRange, setKeyOf } from "../database.js";
import { isSame } from "../merge_patch.js";
import { progressKey, readProgress } from "../progress.js";
import { COLLECTIONS, FULL_ACCESS } from "../synced_store.js";

/** @import { Change, ChangesPage } from "../../api.js" */
/** @import { Grapevine } from "../../grapevine.js" */
/** @import { CopyChange, FolderState, PendingEdit } from "../../types.js" */
/** @import { Database, Table } from "../database.js" */
/** @import { Progress, Scope } from "../progress.js" */
/** @import { Files } from "./files/files.js" */

/**
 * @typedef {object} Folder
 * @property {"read" | "write" | "denied"} [access] What a node has said last.
 * @property {boolean} [isLoaded] All its collections were downloaded.
 * @property {boolean} [isDropped] A node that is not behind has denied it.
 * @property {boolean} [isUnfollowed] It stays only for the rows that pending changes build on.
 */
/**
 * @typedef {object} FolderContext
 * @property {Grapevine} client
 * @property {Database} database
 * @property {AbortSignal} signal
 * @property {string[]} collections Those of the copy.
 * @property {(collection: string, key: string) => boolean} isOwn True if the copy has a key anyway.
 * @property {(changes?: CopyChange[]) => Promise<void>} onChange
 * @property {() => void} syncSoon
 * @property {() => void} retryRefused
 */

/** Each folder costs a request for each collection when the device reconnects. */
const MAX_FOLDERS = 50;
const PARALLEL_DOWNLOADS = 4;
/** No stream tells when a denied folder is shared. */
const POLL_PERIOD_MS = 30_000;
/** The folders take at most this many characters of the URL of the stream. Others are polled. */
const MAX_WATCHED_CHARS = 4_000;
/** The characters of a filter in that URL, without its prefix. */
const FILTER_CHARS = 50;
/** Stands for the rights in the keys of a folder's positions, which no new token changes. */
export const FOLDER_RIGHTS = "folder";

/** @param {Table} meta @returns {Promise<Map<string, Folder>>} */
const readFolders = async (meta) => new Map((await meta.get("folders")) ?? []);

/**
 * Adds the followed folders to the keys that a token allows.
 * @param {Table} meta
 * @param {(collection: string, key: string) => boolean} allows
 * @returns {Promise<typeof allows>}
 */
export async function withFolders(meta, allows) {
  const prefixes = [...(await readFolders(meta)).keys()];
  return (collection, key) =>
    allows(collection, key) || prefixes.some((prefix) => key.startsWith(prefix));
}

/** @param {Table} meta @param {string} prefix @param {Folder | undefined} folder */
async function putFolder(meta, prefix, folder) {
  const folders = await readFolders(meta);
  if (folder) folders.set(prefix, folder);
  else folders.delete(prefix);
  meta.put([...folders], "folders");
}

/** @param {Folder} folder @returns {FolderState} */
function stateOf({ access, isLoaded }) {
  if (access === "denied") return access;
  if (!isLoaded) return "loading";
  return access === "write" ? "writable" : "readable";
}

export class Folders {
  #context;
  #files;
  #collections;
  /** As the database had them at the last `load`. @type {Map<string, Folder>} */
  #folders = new Map();
  /** The next synchronization downloads only these. @type {Set<string>} */
  #stale = new Set();
  /** The last download of these has failed, so their filter could end the whole stream. @type {Set<string>} */
  #failed = new Set();
  /** @type {Map<string, { close: () => void }>} */
  #subscriptions = new Map();
  /** The stream has ended the filters of these. They get a new one after the next poll. @type {Set<string>} */
  #ended = new Set();
  #isPolling = false;

  /** @param {FolderContext} context @param {Files} files */
  constructor(context, files) {
    this.#context = context;
    this.#files = files;
    this.#collections = context.collections.filter((name) => name !== "contacts");
    context.signal.addEventListener("abort", () => this.#watch());
  }

  /** Reads the folders, which any tab can change, and returns their states. @param {Table} meta */
  async load(meta) {
    const before = this.#folders;
    this.#folders = await readFolders(meta);
    for (const [prefix, folder] of this.#folders) {
      const old = before.get(prefix);
      if (!old || (old.isUnfollowed && !folder.isUnfollowed)) this.#wake(prefix);
    }
    this.#watch();
    const followed = [...this.#folders].filter(([, folder]) => !folder.isUnfollowed);
    return Object.fromEntries(followed.map(([prefix, folder]) => [prefix, stateOf(folder)]));
  }

  /** Of a denied folder, the copy has only rows with pending changes. @param {string} key */
  includes(key) {
    for (const prefix of this.#folders.keys()) if (key.startsWith(prefix)) return true;
    return false;
  }

  /** True if rows under `start` may be missing, because their folder is loading. @param {string} start */
  isLoading(start) {
    return [...this.#folders].some(
      ([prefix, folder]) =>
        (start.startsWith(prefix) || prefix.startsWith(start)) &&
        !folder.isUnfollowed &&
        stateOf(folder) === "loading",
    );
  }

  /** Lets the next synchronization download the folders of some keys, or all. @param {string[]} [keys] */
  markStale(keys) {
    for (const prefix of this.#folders.keys())
      if (!keys || keys.some((key) => key.startsWith(prefix))) this.#stale.add(prefix);
  }

  /** @param {string} prefix */
  async follow(prefix) {
    if (this.#collections.length === 0) throw new RangeError("a share gives no contacts");
    const isNew = await this.#context.database.write(["meta"], async ({ meta }) => {
      const folders = await readFolders(meta);
      if (folders.has(prefix) && !folders.get(prefix)?.isUnfollowed) return false;
      if ([...folders.values()].filter(({ isUnfollowed }) => !isUnfollowed).length >= MAX_FOLDERS)
        throw new RangeError(`a copy follows at most ${MAX_FOLDERS} folders: unfollow one first`);
      await putFolder(meta, prefix, {});
      return true;
    });
    if (isNew) await this.#context.onChange([]);
  }

  /** @param {string} prefix */
  unfollow(prefix) {
    return this.#leave(prefix, () => true);
  }

  /** @param {string} prefix @param {(folder: Folder) => unknown} applies */
  async #leave(prefix, applies) {
    const { database, onChange } = this.#context;
    const hasChanged = await database.write(["entities", "edits", "meta"], async (tables) => {
      const folder = (await readFolders(tables.meta)).get(prefix);
      if (!folder || !applies(folder)) return false;
      const { hasRemoved, hasWork } = await this.#drop(tables, prefix);
      await putFolder(tables.meta, prefix, hasWork ? { isUnfollowed: true } : undefined);
      return hasRemoved || !hasWork || !folder.isUnfollowed;
    });
    if (!hasChanged) return;
    await this.#evictFiles(prefix);
    await onChange();
  }

  /**
   * Downloads the stale folders. One that fails holds up no other.
   * @param {(scope: Scope) => Promise<boolean>} download
   */
  async sync(download) {
    const queue = [...this.#stale];
    /** @type {unknown[]} */
    const errors = [];
    const work = async () => {
      for (let prefix = queue.shift(); prefix; prefix = queue.shift()) {
        this.#stale.delete(prefix);
        try {
          await this.#syncFolder(prefix, download);
          this.#failed.delete(prefix);
        } catch (error) {
          this.#stale.add(prefix);
          this.#failed.add(prefix);
          errors.push(error);
          if (Object(error).kind === "unreachable") queue.length = 0;
        }
      }
    };
    await Promise.all(Array.from({ length: PARALLEL_DOWNLOADS }, work));
    this.#watch();
    if (errors.length) throw errors[0];
  }

  /** @param {string} prefix @param {(scope: Scope) => Promise<boolean>} download */
  async #syncFolder(prefix, download) {
    const { database, onChange } = this.#context;
    const before = this.#folders.get(prefix);
    if (!before || before.isUnfollowed) return this.#leave(prefix, (folder) => folder.isUnfollowed);
    const outcome = { hasRemoved: false };
    for (const scope of this.#scopes(prefix)) {
      /** @type {import("../progress.js").Admits} */
      const admits = (tables, page, progress) =>
        this.#admits(tables, scope, page, progress, outcome);
      if (!(await download({ ...scope, admits }))) break;
    }
    const after = await database.write(
      ["meta"],
      async ({ meta }) => {
        const folder = (await readFolders(meta)).get(prefix);
        const all = await Promise.all(
          this.#scopes(prefix).map((scope) => readProgress(meta, scope)),
        );
        // No event says that missing writes have come, or that a line is good again.
        if (all.some(({ detour, deferred }) => detour || deferred?.length)) this.#stale.add(prefix);
        const isLoaded = all.every((progress) => (progress.detour ?? progress).isComplete);
        if (!folder || folder.isLoaded || !isLoaded) return folder;
        await putFolder(meta, prefix, { ...folder, isLoaded });
        return { ...folder, isLoaded };
      },
      "relaxed",
    );
    if (outcome.hasRemoved) await this.#evictFiles(prefix);
    if (outcome.hasRemoved || !isSame(before, after))
      await onChange(outcome.hasRemoved ? undefined : []);
    // Work that was refused may pass now.
    if (after?.access !== "write" || !before.access || before.access === "write") return;
    this.#files.retry();
    this.#context.retryRefused();
  }

  /**
   * Judges a page in the transaction that would store it.
   * @param {Record<string, Table>} tables
   * @param {Scope} scope
   * @param {ChangesPage} page
   * @param {Progress} progress The one with which the page was requested.
   * @param {{ hasRemoved: boolean }} outcome
   */
  async #admits(tables, scope, { access, awaited, token }, progress, outcome) {
    const { meta } = tables;
    const { prefix } = scope;
    const folder = (await readFolders(meta)).get(prefix);
    if (!folder || folder.isUnfollowed) return false;
    // This node lacks the denial, or was asked before another tab stored it.
    const isOutdated = awaited || (await readProgress(meta, scope)).awaited !== progress.awaited;
    const mayLackShare = awaited && access === "denied";
    if ((folder.isDropped && isOutdated) || mayLackShare) {
      // There is nothing to keep yet, and the person should know why nothing comes.
      if (!folder.access) await putFolder(meta, prefix, { access: "denied" });
      this.#stale.add(prefix);
      return false;
    }
    if (access === "denied") {
      outcome.hasRemoved = (await this.#drop(tables, prefix)).hasRemoved || !folder.isDropped;
      for (const other of this.#scopes(prefix)) meta.put({ awaited: token }, progressKey(other));
      await putFolder(meta, prefix, { access, isDropped: true });
      return false;
    }
    // A node that is behind may have an older role.
    const hasRole = folder.access && folder.access !== "denied";
    if (access !== folder.access && !(awaited && hasRole))
      await putFolder(meta, prefix, { access, isLoaded: folder.isLoaded });
    return true;
  }

  /**
   * Forgets the positions of a folder, and removes its rows. Those that pending changes build on
   * stay, and so do those of another scope.
   * @param {Record<string, Table>} tables
   * @param {string} prefix
   */
  async #drop({ entities, edits, meta }, prefix) {
    const isCovered = await this.#coverage(meta, prefix);
    const result = { hasRemoved: false, hasWork: false };
    // Another tab may copy other collections.
    for (const scope of this.#scopes(prefix, COLLECTIONS)) {
      meta.delete(progressKey(scope));
      const range = prefixRange(scope.collection, prefix);
      /** @type {PendingEdit[]} */
      const pending = await edits.list({ ...range, index: "entity" });
      const edited = new Set(pending.map(({ key }) => key));
      const bases = [...new Set(pending.flatMap(({ buildsOn }) => buildsOn ?? []))];
      result.hasWork ||= pending.length > 0;
      for (const [collection, key] of /** @type {string[][]} */ (await entities.keys(range))) {
        const isNeeded = edited.has(setKeyOf(key)) || bases.some((base) => key.startsWith(base));
        if (isNeeded || isCovered(collection, key)) continue;
        entities.delete([collection, key]);
        result.hasRemoved = true;
      }
    }
    /** @type {PendingEdit[]} */
    const recent = (await meta.get("recent")) ?? [];
    const remaining = recent.filter(
      ({ collection, key }) => !key.startsWith(prefix) || isCovered(collection, key),
    );
    if (remaining.length < recent.length) meta.put(remaining, "recent");
    return result;
  }

  /** Returns the test for the keys that the copy has without one folder. @param {Table} meta @param {string} without */
  async #coverage(meta, without) {
    const others = [...(await readFolders(meta))].filter(
      ([prefix, { access }]) => prefix !== without && access && access !== "denied",
    );
    return (/** @type {string} */ collection, /** @type {string} */ key) =>
      this.#context.isOwn(collection, key) || others.some(([prefix]) => key.startsWith(prefix));
  }

  /** Unsent files stay. @param {string} prefix */
  async #evictFiles(prefix) {
    const isCovered = await this.#context.database.read(["meta"], ({ meta }) =>
      this.#coverage(meta, prefix),
    );
    await this.#files.evict((file) => file.startsWith(prefix) && !isCovered("maps", file));
  }

  /** @param {string} prefix @returns {Scope[]} */
  #scopes(prefix, collections = this.#collections) {
    const access = { ...FULL_ACCESS, id: FOLDER_RIGHTS };
    return collections.map((collection) => ({
      collection,
      prefix,
      maxEntities: Infinity,
      access,
    }));
  }

  /** @param {string} prefix */
  #wake(prefix) {
    this.#stale.add(prefix);
    this.#context.syncSoon();
  }

  /** Subscribes to the readable folders, as far as they fit a URL, and polls the others. */
  #watch() {
    const watched = new Set();
    let freeChars = this.#context.signal.aborted ? 0 : MAX_WATCHED_CHARS;
    for (const [prefix, { isLoaded }] of this.#folders) {
      const chars = FILTER_CHARS + encodeURIComponent(prefix).length;
      if (!isLoaded) this.#ended.delete(prefix);
      if (!isLoaded || this.#failed.has(prefix) || this.#ended.has(prefix) || chars > freeChars)
        continue;
      freeChars -= chars;
      watched.add(prefix);
      if (!this.#subscriptions.has(prefix)) this.#subscribe(prefix);
    }
    for (const prefix of this.#subscriptions.keys())
      if (!watched.has(prefix)) this.#unsubscribe(prefix);
    if (watched.size < this.#folders.size) this.#poll().catch(() => {});
  }

  /** @param {string} prefix */
  #subscribe(prefix) {
    const wake = () => subscription.isClosed || this.#wake(prefix);
    let wasConnected = false;
    const onState = (/** @type {boolean} */ isConnected) => {
      wake();
      // An old subscription would read its backlog. The next download subscribes again.
      if (wasConnected && !isConnected && !subscription.isClosed) this.#unsubscribe(prefix);
      wasConnected ||= isConnected;
    };
    // The node of the stream may only lack the share. Then the folder stays, and is polled once.
    const end = () => {
      wake();
      this.#ended.add(prefix);
      this.#watch();
    };
    const onChange = (/** @type {Change} */ { access }) => (access === "denied" ? end() : wake());
    const options = { onState, onGap: wake, onError: end };
    /** @type {import("../../subscription.js").Subscription} */
    const subscription = this.#context.client.watch({ prefix, shares: true }, onChange, options);
    this.#subscriptions.set(prefix, subscription);
  }

  /** @param {string} prefix */
  #unsubscribe(prefix) {
    this.#subscriptions.get(prefix)?.close();
    this.#subscriptions.delete(prefix);
  }

  async #poll() {
    if (this.#isPolling) return;
    this.#isPolling = true;
    await sleep(POLL_PERIOD_MS, this.#context.signal);
    this.#isPolling = false;
    this.#ended.clear();
    for (const prefix of this.#folders.keys())
      if (!this.#subscriptions.has(prefix)) this.#wake(prefix);
  }
}
