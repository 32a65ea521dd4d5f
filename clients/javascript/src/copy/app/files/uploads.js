// Sends the parts of the files that were attached on this device.
//
// A node can die with parts that it has acknowledged. So an upload ends only when one node lists
// all parts, and the copy repeats this check for an hour. The requests are outside the client's
// session, because otherwise a request for records would wait until its node has the parts.

import { GrapevineError, isFromFirewall } from "../../../error.js";
import { path } from "../../../util.js";
import { BINARY_TYPE, partIndexes, partKey, partSize } from "./attachment.js";
import { isUnsent } from "./file_store.js";
import { isRefusal } from "./transfer_loop.js";

/** @import { Grapevine } from "../../../grapevine.js" */
/** @import { Attachment, KeyEntry, Page } from "../../../types.js" */
/** @import { FileStore, Upload } from "./file_store.js" */
/** @import { Transfer } from "./transfer_loop.js" */

/** The pause between two checks grows with the age of the upload. */
const MIN_CHECK_PAUSE_MS = 5_000;
const CHECK_FOR_MS = 3_600_000;
/** Behind a load balancer, the last parts may still be on their way to the node that lists them. */
const REPLICATION_PAUSE_MS = 2_000;

export class Uploads {
  #client;
  #store;
  #call;
  #isAttached;
  #onRead;
  /** The unsent uploads, as they were last read. @type {Map<string, Upload>} */
  unsent = new Map();
  /** The ids of those that a node has refused. @type {Set<string>} */
  failed = new Set();

  /**
   * @param {Grapevine} client
   * @param {FileStore} store
   * @param {AbortSignal} signal
   * @param {(attachment: Attachment) => Promise<boolean>} isAttached True if a record names it.
   * @param {() => void} onRead Is called when `unsent` may have changed.
   */
  constructor(client, store, signal, isAttached, onRead) {
    this.#client = client;
    this.#store = store;
    this.#call = { signal, withoutSession: true };
    this.#isAttached = isAttached;
    this.#onRead = onRead;
  }

  /** Reads some uploads or all, and updates `unsent` with them. @param {string[]} [ids] */
  async read(ids) {
    const uploads = await this.#store.uploads(ids);
    for (const id of ids ?? this.unsent.keys()) {
      this.unsent.delete(id);
      this.failed.delete(id);
    }
    for (const upload of uploads.filter(isUnsent)) {
      this.unsent.set(upload.id, upload);
      if (upload.refusal) this.failed.add(upload.id);
    }
    this.#onRead();
    return uploads;
  }

  /** A signature does not wait for a video. @param {string[]} [ids] @returns {Promise<Transfer[]>} */
  async transfers(ids) {
    return (await this.read(ids)).map(({ id, attachment, missing, pause }) => ({
      id,
      attachment,
      rank: missing.length,
      pause,
    }));
  }

  /** @param {Transfer} transfer */
  async step({ id }) {
    const { upload } = await this.#store.get(id);
    if (!upload) return;
    try {
      const changes = await (upload.missing.length ? this.#send(upload) : this.#check(upload));
      await this.#store.updateUpload(upload, changes && { ...changes, refusal: undefined });
    } catch (error) {
      if (!isRefusal(error)) throw error;
      if (!isUnsent(upload)) return this.#store.updateUpload(upload, undefined);
      const { kind, status, message } = /** @type {GrapevineError} */ (error);
      await this.#store.updateUpload(upload, { refusal: { kind, status, message } });
      throw error;
    }
  }

  /** @param {Upload} upload */
  async #send({ id, attachment, missing: [index, ...missing], isDiscarded }) {
    const url = path("kv", partKey(attachment.file, index));
    if (isDiscarded) {
      await this.#client.request("DELETE", url, this.#call).catch((error) => {
        if (error.kind !== "not-found") throw error;
      });
      return missing.length ? { missing } : undefined;
    }
    const body = await this.#store.part(id, index);
    if (!body) throw new GrapevineError("the device has lost a part", { kind: "corrupt" });
    const call = { ...this.#call, body, headers: { "Content-Type": BINARY_TYPE } };
    await this.#client.request("PUT", url, call).catch(async (error) => {
      if (!isFromFirewall(error)) throw error;
      // If a node responds to this, the firewall dislikes only the part.
      await this.#missingParts(attachment);
      throw new GrapevineError(error.message, { kind: "blocked" });
    });
    return { missing };
  }

  /**
   * Returns nothing if the upload needs no further check.
   * @param {Upload} upload
   * @returns {Promise<Partial<Upload> | undefined>}
   */
  async #check({ attachment, sentAt, isInDoubt }) {
    const missing = await this.#missingParts(attachment);
    if (missing.length && sentAt && !(await this.#isAttached(attachment))) return undefined;
    const from = Date.now();
    if (missing.length && !isInDoubt)
      return { isInDoubt: true, pause: { from, ms: REPLICATION_PAUSE_MS } };
    if (missing.length) return { missing, isInDoubt: false, pause: undefined, sentAt: undefined };
    const ageMs = Math.abs(from - (sentAt ?? from));
    if (ageMs >= CHECK_FOR_MS) return undefined;
    const pause = { from, ms: Math.max(2 * ageMs, MIN_CHECK_PAUSE_MS) };
    return { isInDoubt: false, pause, sentAt: sentAt ?? from };
  }

  /** @param {Attachment} attachment */
  async #missingParts({ file, size }) {
    const sizes = new Map();
    let cursor;
    do {
      const query = { prefix: `${file}/`, limit: 1000, cursor };
      /** @type {Page<KeyEntry>} */
      const page = await this.#client.request("GET", "/v1/kv", { ...this.#call, query });
      for (const part of page.items) sizes.set(part.key, part.size);
      cursor = page.next;
    } while (cursor);
    return partIndexes(size).filter(
      (index) => sizes.get(partKey(file, index)) !== partSize(size, index),
    );
  }
}
