// The shared folders that a copy follows. Each is one more scope for each collection, with its own
// positions. `docs/design/local-copy.md` explains the rules.

import { prefixRange, setKeyOf } from "../database.js";
import { ROLES } from "../members.js";
import { isSame } from "../merge_patch.js";
import { awaitedOf, isComplete, omittedOf, progressKey, readProgress } from "../progress.js";
import { COLLECTIONS, FULL_ACCESS } from "../scopes.js";
import { denialOf, judgePage, onDownloaded, roleOf, shownState } from "./folder_states.js";
import { FolderWatch } from "./folder_watch.js";

/** @import { ChangesPage } from "../../api.js" */
/** @import { Grapevine } from "../../grapevine.js" */
/** @import { CopyChange, CopyState, FolderState } from "../../types.js" */
/** @import { Database, Meta, Tables } from "../database.js" */
/** @import { State } from "../progress.js" */
/** @import { Scope } from "../scopes.js" */
/** @import { Files } from "./files/files.js" */
/** @import { Folder } from "./folder_states.js" */
/** @import { FollowList } from "./follow_list.js" */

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
export const MAX_FOLDERS = 50;
/** This limit also counts the denied folders. Each costs two requests a minute. */
const MAX_NAMES = 250;
const PARALLEL_DOWNLOADS = 4;
/** Stands for the rights in the keys of a folder's positions, which no new token changes. */
export const FOLDER_RIGHTS = "folder";

/** @param {Meta} meta @returns {Promise<Map<string, Folder>>} */
const readFolders = async (meta) => new Map((await meta.get("folders")) ?? []);

/** Leaves out those that stay only for pending changes. @param {Meta} meta */
const readFollowed = async (meta) =>
  new Map([...(await readFolders(meta))].filter(([, folder]) => shownState(folder)));

/** @param {Folder} folder */
const rankOf = (folder) => ROLES.indexOf(roleOf(folder) ?? "none");

/**
 * Adds the followed folders to the keys that a token allows.
 * @param {Meta} meta
 * @param {(collection: string, key: string) => boolean} allows
 * @returns {Promise<typeof allows>}
 */
export async function withFolders(meta, allows) {
  const prefixes = [...(await readFolders(meta)).keys()];
  return (collection, key) =>
    allows(collection, key) || prefixes.some((prefix) => key.startsWith(prefix));
}

/** @param {Meta} meta @param {string} prefix @param {Folder | undefined} folder */
async function putFolder(meta, prefix, folder) {
  const folders = await readFolders(meta);
  if (folder) folders.set(prefix, folder);
  else folders.delete(prefix);
  meta.put([...folders], "folders");
}

export class Folders {
  #context;
  #files;
  #list;
  #collections;
  /** As the database had them at the last `load`. @type {Map<string, Folder>} */
  #folders = new Map();
  /** The next synchronization downloads only these. @type {Set<string>} */
  #stale = new Set();
  #watch;

  /**
   * @param {FolderContext} context
   * @param {Files} files
   * @param {FollowList | undefined} list
   */
  constructor(context, files, list) {
    this.#context = context;
    this.#files = files;
    this.#list = list;
    if (list) this.#stale.add(list.key);
    this.#collections = context.collections.filter((name) => name !== "contacts");
    this.#watch = new FolderWatch(context.client, context.signal, (prefix) => this.#wake(prefix));
  }

  /** Reads the folders, which any tab can change, and returns their states. @param {Meta} meta */
  async load(meta) {
    const before = this.#folders;
    this.#folders = await readFolders(meta);
    /** @type {Record<string, FolderState>} */
    const states = {};
    /** @type {CopyState["denials"]} */
    const denials = {};
    for (const [prefix, folder] of this.#folders) {
      const [old, state, denial] = [before.get(prefix), shownState(folder), denialOf(folder)];
      if (!old || (state && old.name === "unfollowed")) this.#wake(prefix);
      if (state && state !== "loading" && old?.name !== folder.name) this.#watch.pollSoon(prefix);
      if (old && rankOf(folder) > Math.max(rankOf(old), ROLES.indexOf("read"))) this.#retry();
      if (state) states[prefix] = state;
      if (denial) denials[prefix] = denial;
    }
    this.#updateWatch();
    return { folders: states, denials };
  }

  /** Work that was refused may pass with a higher role. */
  #retry() {
    this.#files.retry();
    this.#context.retryRefused();
  }

  #updateWatch() {
    const watched = new Map(this.#list && [[this.#list.key, true]]);
    for (const [prefix, { name }] of this.#folders) watched.set(prefix, name === "loaded");
    this.#watch.update(watched);
  }

  /** True for the set with the names of the folders. @param {string} collection @param {string} key */
  isList(collection, key) {
    return collection === "sets" && setKeyOf(key) === this.#list?.key;
  }

  /** Of a denied folder, the copy has only rows with pending changes. @param {string} key */
  includes(key) {
    for (const prefix of this.#folders.keys()) if (key.startsWith(prefix)) return true;
    return false;
  }

  /** True if the copy has the whole folder of a key. @param {string} key */
  isLoaded(key) {
    return [...this.#folders].some(
      ([prefix, { name }]) => name === "loaded" && key.startsWith(prefix),
    );
  }

  /** True if rows under `start` may be missing, because their folder is loading. @param {string} start */
  isLoading(start) {
    return [...this.#folders].some(
      ([prefix, { name }]) =>
        name === "loading" && (start.startsWith(prefix) || prefix.startsWith(start)),
    );
  }

  /** Lets the next synchronization download the folders of some keys, or all. @param {string[]} [keys] */
  markStale(keys) {
    for (const prefix of [...this.#folders.keys(), ...(this.#list ? [this.#list.key] : [])])
      if (!keys || keys.some((key) => key.startsWith(prefix))) this.#stale.add(prefix);
  }

  /** Returns false if the copy has too many folders that are not denied. @param {string} prefix */
  async follow(prefix) {
    if (this.#collections.length === 0) throw new RangeError("a share gives no contacts");
    const result = await this.#context.database.write(["meta"], async ({ meta }) => {
      const followed = await readFollowed(meta);
      const folder = followed.get(prefix);
      if (folder) return shownState(folder);
      if (followed.size >= MAX_NAMES)
        throw new RangeError(`a copy keeps at most ${MAX_NAMES} folders: unfollow a denied one`);
      if ([...followed.values()].filter((other) => !denialOf(other)).length >= MAX_FOLDERS)
        return "full";
      await putFolder(meta, prefix, { name: "loading" });
      return "new";
    });
    // The person has opened the link again, perhaps because of a new share.
    if (result === "denied") {
      this.#wake(prefix);
      this.#watch.pollSoon(prefix);
    }
    if (result === "new") {
      await this.#mergeList();
      await this.#context.onChange([]);
    }
    return result !== "full";
  }

  /** @param {string} prefix */
  async unfollow(prefix) {
    await this.#leave(prefix, () => true);
    await this.#mergeList();
  }

  /** @param {string} prefix @param {(folder: Folder) => unknown} applies */
  async #leave(prefix, applies) {
    const { database, onChange } = this.#context;
    const hasChanged = await database.write(["entities", "edits", "meta"], async (tables) => {
      const folder = (await readFolders(tables.meta)).get(prefix);
      if (!folder || !applies(folder)) return false;
      const { hasRemoved, hasWork } = await this.#remove(tables, prefix);
      return hasRemoved || !hasWork || folder.name !== "unfollowed";
    });
    if (!hasChanged) return;
    await this.#evictFiles(prefix);
    await onChange();
  }

  /** @param {Tables} tables @param {string} prefix */
  async #remove(tables, prefix) {
    const result = await this.#drop(tables, prefix);
    await putFolder(tables.meta, prefix, result.hasWork ? { name: "unfollowed" } : undefined);
    return result;
  }

  /** Gives the list the changes of this device, and this device those of the others. */
  async #mergeList() {
    const { database, onChange, syncSoon } = this.#context;
    const list = this.#list;
    if (!list) return;
    const names = ["entities", "edits", "meta", "setAside"];
    const { toFollow, toLeave, hasEdits } = await database.write(names, async (tables) => {
      const { meta } = tables;
      const merge = await list.merge(tables, [...(await readFollowed(meta)).keys()], MAX_NAMES);
      for (const prefix of merge.toLeave) await this.#remove(tables, prefix);
      for (const prefix of merge.toFollow) await putFolder(meta, prefix, { name: "loading" });
      return merge;
    });
    for (const prefix of toLeave) await this.#evictFiles(prefix);
    if (toLeave.length) await onChange();
    else if (hasEdits || toFollow.length) await onChange([]);
    if (hasEdits) syncSoon();
  }

  /**
   * Downloads the stale folders. One that fails holds up no other.
   * @param {(scope: Scope) => Promise<boolean>} download
   */
  async sync(download) {
    const list = this.#list;
    /** @type {unknown[]} */
    const errors = [];
    /** @param {string} prefix @param {() => Promise<unknown>} run */
    const attempt = async (prefix, run) => {
      this.#stale.delete(prefix);
      try {
        await run();
        this.#watch.noteDownload(prefix, false);
      } catch (error) {
        this.#stale.add(prefix);
        this.#watch.noteDownload(prefix, true);
        errors.push(error);
      }
    };
    // The list comes first, because it can name further folders.
    if (list && this.#stale.has(list.key))
      await attempt(list.key, () => download(list.scope).then(() => this.#mergeList()));
    const queue = [...this.#stale].filter((prefix) => prefix !== list?.key);
    const work = async () => {
      while (!errors.some((error) => Object(error).kind === "unreachable")) {
        const prefix = queue.shift();
        if (!prefix) return;
        await attempt(prefix, () => this.#syncFolder(prefix, download));
      }
    };
    await Promise.all(Array.from({ length: PARALLEL_DOWNLOADS }, work));
    this.#updateWatch();
    if (errors.length) throw errors[0];
  }

  /** @param {string} prefix @param {(scope: Scope) => Promise<boolean>} download */
  async #syncFolder(prefix, download) {
    const { database, onChange } = this.#context;
    const before = this.#folders.get(prefix);
    if (!before || before.name === "unfollowed")
      return this.#leave(prefix, ({ name }) => name === "unfollowed");
    let hasRemoved = false;
    for (const scope of this.#scopes(prefix)) {
      /** @type {Scope["admits"]} */
      const admits = async (tables, page, asked) => {
        const result = await this.#judge(tables, scope, page, asked);
        hasRemoved ||= result === "removed";
        return result === "store";
      };
      if (!(await download({ ...scope, admits }))) break;
    }
    const after = await database.write(
      ["meta"],
      ({ meta }) => this.#finish(meta, prefix),
      "relaxed",
    );
    if (hasRemoved) await this.#evictFiles(prefix);
    if (hasRemoved || !isSame(before, after)) await onChange(hasRemoved ? undefined : []);
  }

  /**
   * Takes the step for a page, in the transaction that would store it.
   * @param {Tables} tables
   * @param {Scope} scope
   * @param {ChangesPage} page
   * @param {State} asked The state with which the page was requested.
   */
  async #judge(tables, scope, page, asked) {
    const { meta } = tables;
    const { prefix } = scope;
    const before = (await readFolders(meta)).get(prefix) ?? { name: "unfollowed" };
    const missedDenial = awaitedOf((await readProgress(meta, scope))?.state) !== awaitedOf(asked);
    const { folder, action } = judgePage(before, page, missedDenial);
    if (!isSame(before, folder)) await putFolder(meta, prefix, folder);
    if (action === "retry") this.#stale.add(prefix);
    if (action !== "drop") return action;
    const { hasRemoved } = await this.#drop(tables, prefix);
    for (const other of this.#scopes(prefix, COLLECTIONS))
      meta.put({ state: { name: "start", awaited: page.token } }, progressKey(other));
    return hasRemoved || before.name !== "dropped" ? "removed" : action;
  }

  /** Returns the state of a folder after its downloads. @param {Meta} meta @param {string} prefix */
  async #finish(meta, prefix) {
    const before = (await readFolders(meta)).get(prefix);
    const all = await Promise.all(this.#scopes(prefix).map((scope) => readProgress(meta, scope)));
    const states = all.map((progress) => progress?.state);
    // No event says that missing writes have come, or that a line is good again.
    if (states.some((state) => state?.name === "behind" || omittedOf(state).deferred.length))
      this.#stale.add(prefix);
    const after = before && states.every(isComplete) ? onDownloaded(before) : before;
    if (after !== before) await putFolder(meta, prefix, after);
    return after;
  }

  /**
   * Forgets the positions of a folder, and removes its rows. Those that pending changes build on
   * stay, and so do those of another scope.
   * @param {Tables} tables
   * @param {string} prefix
   */
  async #drop({ entities, edits, meta }, prefix) {
    const isCovered = await this.#coverage(meta, prefix);
    const result = { hasRemoved: false, hasWork: false };
    // Another tab may copy other collections.
    for (const scope of this.#scopes(prefix, COLLECTIONS)) {
      meta.delete(progressKey(scope));
      const range = prefixRange(scope.collection, prefix);
      const pending = await edits.list({ ...range, index: "entity" });
      const edited = new Set(pending.map(({ key }) => key));
      const bases = [...new Set(pending.flatMap(({ buildsOn }) => buildsOn ?? []))];
      result.hasWork ||= pending.length > 0;
      for (const [collection, key] of await entities.keys(range)) {
        const isNeeded = edited.has(setKeyOf(key)) || bases.some((base) => key.startsWith(base));
        if (isNeeded || isCovered(collection, key)) continue;
        entities.delete([collection, key]);
        result.hasRemoved = true;
      }
    }
    const recent = (await meta.get("recent")) ?? [];
    const remaining = recent.filter(
      ({ collection, key }) => !key.startsWith(prefix) || isCovered(collection, key),
    );
    if (remaining.length < recent.length) meta.put(remaining, "recent");
    return result;
  }

  /** Returns the test for the keys that the copy has without one folder. @param {Meta} meta @param {string} without */
  async #coverage(meta, without) {
    const others = [...(await readFolders(meta))].filter(
      ([prefix, folder]) => prefix !== without && roleOf(folder),
    );
    return (/** @type {string} */ collection, /** @type {string} */ key) =>
      this.#context.isOwn(collection, key) ||
      this.isList(collection, key) ||
      others.some(([prefix]) => key.startsWith(prefix));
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
}
