// Fetches files into the cache, and checks them. Each part is stored at once, so a download
// continues after a reload.

import { GrapevineError } from "../../../error.js";
import { path } from "../../../util.js";
import { PART_BYTES, partIndexes, partKey, partSize } from "./attachment.js";
import { Sha256 } from "./sha256.js";

/** @import { Grapevine } from "../../../grapevine.js" */
/** @import { Attachment, KeyEntry, Page } from "../../../types.js" */
/** @import { FileStore } from "./file_store.js" */
/** @import { Transfer } from "./transfer_loop.js" */

/**
 * @typedef {object} Interests The files that the application needs, by their id in the cache.
 * @property {Map<string, Attachment>} inUse
 * @property {Map<string, Attachment>} ahead
 */

export class Downloads {
  #client;
  #store;
  #call;
  #interests;
  /** These files were complete once. Two tabs must not evict and fetch each other's for ever. */
  #complete = new Set();

  /**
   * @param {Grapevine} client
   * @param {FileStore} store
   * @param {AbortSignal} signal
   * @param {Interests} interests
   */
  constructor(client, store, signal, interests) {
    this.#client = client;
    this.#store = store;
    this.#call = { signal, withoutSession: true };
    this.#interests = interests;
  }

  /** Call it if a file in use is not in the cache. @param {string} id */
  refetch(id) {
    return this.#complete.delete(id);
  }

  /** Files in use go first, the smallest of them before the others. @param {string[]} [ids] */
  async transfers(ids) {
    const { inUse, ahead } = this.#interests;
    /** @type {Map<string, Transfer>} */
    const transfers = new Map();
    for (const id of ids ?? [...ahead.keys(), ...inUse.keys(), ...this.#complete]) {
      const attachment = inUse.get(id) ?? ahead.get(id);
      const rank = inUse.get(id)?.size ?? Number.MAX_SAFE_INTEGER;
      if (!attachment) this.#complete.delete(id);
      else if (!this.#complete.has(id)) transfers.set(id, { id, attachment, rank });
    }
    for (const id of await this.#store.complete([...transfers.keys()])) {
      this.#complete.add(id);
      transfers.delete(id);
    }
    return [...transfers.values()];
  }

  /** @param {Transfer} transfer */
  async step(transfer) {
    const { entry } = await this.#store.get(transfer.id);
    if (!entry || entry.isComplete) return;
    const isValid = await (entry.bytes < transfer.attachment.size
      ? this.#fetch(transfer, entry.bytes / PART_BYTES)
      : this.#verify(transfer));
    if (isValid) return;
    await this.#store.remove(transfer.id);
    const message = `${transfer.attachment.file} differs from the size or the hash in its record`;
    throw new GrapevineError(message, { kind: "corrupt" });
  }

  /** @param {Transfer} transfer @param {number} index */
  async #fetch({ id, attachment: { file, size } }, index) {
    const key = partKey(file, index);
    /** @type {Response} */
    const response = await this.#client.request("GET", path("kv", key), {
      ...this.#call,
      isRaw: true,
    });
    const part = new Uint8Array(await response.arrayBuffer());
    if (part.length === partSize(size, index)) {
      await this.#store.append(id, index, part);
      return true;
    }
    // On Android, a cut response without `Content-Length` looks whole.
    if (response.headers.has("Content-Length") || part.length === (await this.#storedSize(key)))
      return false;
    throw new GrapevineError(`the response with ${key} is cut`, { kind: "unreachable" });
  }

  /** @param {string} key */
  async #storedSize(key) {
    const query = { prefix: key, limit: 1 };
    /** @type {Page<KeyEntry>} */
    const page = await this.#client.request("GET", "/v1/kv", { ...this.#call, query });
    return page.items[0]?.size;
  }

  /** @param {Transfer} transfer */
  async #verify({ id, attachment }) {
    const hash = new Sha256();
    for (const index of partIndexes(attachment.size)) {
      const part = await this.#store.part(id, index);
      // Another tab has evicted it, so the download begins again.
      if (!part) return this.#store.remove(id).then(() => true);
      hash.update(part);
    }
    if (hash.finish() !== attachment.sha256) return false;
    await this.#store.markComplete(id, attachment.size);
    this.#complete.add(id);
    return true;
  }
}
