// Keeps the names of the followed folders in a set of the user, so that they reach the other devices.
//
// A set has no conflicts, and is in no collection of records. It lies directly in the user's prefix,
// and so in no folder: whoever could write it could push a folder onto the user's devices.
// If one device follows a folder while another unfollows it, the folder stays.
//
// Only `follow` checks the limit of readable folders, so those of other devices can exceed it.

import { editsOf, MEMBER_SEPARATOR, prefixRange } from "../database.js";
import { editedMember, isRemoval } from "../edits.js";
import { isComplete, readProgress } from "../progress.js";
import { enqueue } from "../sync/enqueue.js";
import { isFolderName } from "./sharing.js";

/** @import { Tables } from "../database.js" */
/** @import { Access, Scope } from "../scopes.js" */
/** @import { Right } from "./accounts.js" */

const SET_NAME = "~followed";
/** @type {import("../sync/enqueue.js").EnqueueOptions} */
const PLAIN_EDIT = {
  isCopied: () => true,
  isFiltered: () => false,
  keepsRead: false,
  maxEditBytes: Infinity,
  isDelayed: false,
};

/** Checks the option `keepFollowedIn`. @param {unknown} template */
export function checkOwnPrefix(template) {
  if (template !== undefined && !(typeof template === "string" && template.endsWith("{sub}/")))
    throw new TypeError('keepFollowedIn must be a prefix of jwt_write, such as "users/{sub}/"');
}

export class FollowList {
  /** @type {Scope} */
  scope;

  /**
   * Returns the list of a user, once a node has said that the prefix is theirs.
   * @param {string | undefined} template
   * @param {{ segment?: string, rights?: Right[], access: Access }} user
   */
  static of(template, { segment, rights, access }) {
    if (!template || !segment || !rights) return undefined;
    const own = template.replaceAll("{sub}", () => segment);
    // A wider right may be that of a team.
    const isOwn = (/** @type {Right} */ { role, collection, prefix }) =>
      role !== "read" && (collection ?? "sets") === "sets" && prefix === own;
    if (rights.some(isOwn)) return new FollowList(own + SET_NAME, access);
    console.error(`keepFollowedIn has no effect: ${template} is no prefix of jwt_write for sets`);
    return undefined;
  }

  /** @param {string} key @param {Access} access */
  constructor(key, access) {
    this.key = key;
    this.scope = { collection: "sets", prefix: key, maxEntities: Infinity, access };
  }

  /**
   * Compares the set and this device with their last merge. It queues what the device has changed,
   * and returns what the device must do.
   * @param {Tables} tables
   * @param {string[]} followed The folders of this device.
   * @param {number} limit With so many folders, further ones wait in the set.
   */
  async merge(tables, followed, limit) {
    const { meta } = tables;
    const baseKey = /** @type {const} */ (`followed ${this.key}`);
    const base = new Set(await meta.get(baseKey));
    const [ours, theirs] = [new Set(followed), await this.#read(tables, base)];
    const toLeave = followed.filter((name) => base.has(name) && !theirs.has(name));
    const remaining = followed.filter((name) => !toLeave.includes(name));
    const toFollow = [...theirs]
      .filter((name) => !base.has(name) && !ours.has(name))
      .slice(0, Math.max(limit - remaining.length, 0));
    const patches = [
      ...remaining.flatMap((name) => (theirs.has(name) ? [] : { add: [name] })),
      ...[...base].flatMap((name) =>
        theirs.has(name) && !ours.has(name) ? { remove: [name] } : [],
      ),
    ];
    for (const patch of patches) {
      const edit = { collection: "sets", key: this.key, op: "patch", patch };
      await enqueue(tables, [{ edit }], PLAIN_EDIT);
    }
    meta.put([...remaining, ...toFollow], baseKey);
    return { toFollow, toLeave, hasEdits: patches.length > 0 };
  }

  /** Returns the names in the set. A refused edit counts too. @param {Tables} tables @param {Set<string>} base */
  async #read({ entities, edits, meta }, base) {
    const [rows, pending, progress] = await Promise.all([
      entities.list(prefixRange("sets", this.key + MEMBER_SEPARATOR)),
      editsOf(edits, { collection: "sets", key: this.key }),
      readProgress(meta, this.scope),
    ]);
    // Until the download ends, a missing row says nothing.
    /** @type {Set<unknown>} */
    const names = new Set(isComplete(progress?.state) ? [] : base);
    for (const { value } of rows) names.add(value.member);
    for (const edit of pending) names[isRemoval(edit) ? "delete" : "add"](editedMember(edit));
    return new Set([...names].filter(isFolderName));
  }
}
