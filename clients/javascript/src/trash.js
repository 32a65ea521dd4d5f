// The operations on deleted contacts and groups.

/** @import { Grapevine } from "./grapevine.js" */
/** @import { Paging, Restored, Schemas } from "./types.js" */

/** Maximum number of ids that a node takes in one request. */
const MAX_IDS = 1_000;

/** The deleted contacts and groups. Every node has the same trash. */
export class Trash {
  #client;
  /** @param {Grapevine} client */
  constructor(client) {
    this.#client = client;
  }
  /**
   * Lists or searches the trash, the latest deletion first. `retention_s` says how long deletions
   * are remembered.
   * @param {Paging & { q?: string, since?: Date | string }} [query]
   * @returns {Promise<Schemas["TrashPage"]>}
   */
  list({ since, ...query } = {}) {
    const time = since && new Date(since).toISOString();
    return this.#client.request("GET", "/v1/trash", { query: { ...query, since: time } });
  }
  /**
   * Restores contacts and groups as they were.
   * @param {string[]} ids
   * @returns {Promise<Restored>}
   */
  async restore(ids) {
    const total = { contacts: 0, groups: 0 };
    for (let start = 0; start < ids.length; start += MAX_IDS)
      await this.#restore({ ids: ids.slice(start, start + MAX_IDS) }, total);
    return total;
  }
  /**
   * Restores all that was deleted at `since` or later, except merged contacts.
   * @param {Date | string} since
   * @param {{ onProgress?: (restored: Restored) => void }} [options]
   * @returns {Promise<Restored>}
   */
  async restoreSince(since, { onProgress } = {}) {
    const total = { contacts: 0, groups: 0 };
    let cursor;
    do {
      cursor = await this.#restore({ since: new Date(since).toISOString(), cursor }, total);
      onProgress?.({ ...total });
    } while (cursor);
    return total;
  }
  /**
   * Sends one request, adds its counts to `total`, and returns the next cursor.
   * @param {Schemas["RestoreBody"]} json
   * @param {Restored} total
   * @returns {Promise<string | null>}
   */
  async #restore(json, total) {
    // The node writes all members of a restored group.
    const call = { json, repeatable: true, timeoutMs: 600_000 };
    /** @type {Schemas["RestoreResult"]} */
    const result = await this.#client.request("POST", "/v1/trash/restore", call);
    total.contacts += result.contacts;
    total.groups += result.groups;
    return result.next;
  }
}
