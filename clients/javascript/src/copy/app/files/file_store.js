// The files in the database of a user: the cache, and the queue of uploads.
//
// `files` has an entry for each file, and `parts` has the bytes. `uploads` has the files that were
// attached here. Until an upload has `sentAt`, only the application can remove its file.

import { uuid } from "../../../util.js";
import { rangeOf } from "../../database.js";
import { cacheId, partIndexes } from "./attachment.js";

/** @import { Attachment } from "../../../types.js" */
/** @import { Database, Tables } from "../../database.js" */

/**
 * @typedef {object} Entry
 * @property {string} id
 * @property {string} file
 * @property {number} bytes The size of the stored parts.
 * @property {number} usedAt
 * @property {boolean} [isComplete] All parts are stored, and have the right hash.
 * @property {{ owner: string, at: number }} [claim] The tab that is moving a part.
 */
/**
 * @typedef {object} Upload
 * @property {string} id
 * @property {Attachment} attachment
 * @property {number[]} missing The parts that no node has acknowledged.
 * @property {boolean} [isDiscarded] Then `missing` has the parts that a node must still delete.
 * @property {number} [sentAt] When a node first listed all parts.
 * @property {boolean} [isInDoubt] The last check has missed some parts.
 * @property {{ from: number, ms: number }} [pause] Before the next check.
 * @property {{ kind: string, status: number, message: string }} [refusal]
 */

export const FILE_TABLES = ["files", "parts", "uploads"];
/** A claim only avoids double work, so it may end while its tab is still sending. */
const CLAIM_MS = 15_000;

/** @param {Upload} upload */
export const isUnsent = ({ sentAt, isDiscarded }) => !sentAt && !isDiscarded;

/**
 * @param {Tables} tables
 * @param {Attachment} attachment
 * @param {Uint8Array<ArrayBuffer>[]} content
 */
export function addUpload({ files, parts, uploads }, attachment, content) {
  const id = cacheId(attachment);
  const { file, size } = attachment;
  files.put({ id, file, bytes: size, usedAt: Date.now(), isComplete: true });
  uploads.put({ id, attachment, missing: partIndexes(size) });
  for (const [index, part] of content.entries()) parts.put(part, [id, index]);
}

/** @param {Tables} tables @param {string} id */
function removeFile({ files, parts, uploads }, id) {
  files.delete(id);
  uploads.delete(id);
  parts.clear(rangeOf(id));
}

/**
 * The first parts of a file that exceeds the quota have filled that quota. So the nodes must delete
 * them too.
 * @param {Tables} tables
 * @param {string} id
 */
async function discardFile(tables, id) {
  /** @type {Upload | undefined} */
  const upload = await tables.uploads.get(id);
  if (upload?.isDiscarded) return;
  removeFile(tables, id);
  if (upload?.refusal?.kind !== "quota-exceeded") return;
  const { attachment } = upload;
  const missing = partIndexes(attachment.size).filter((index) => !upload.missing.includes(index));
  if (missing.length) tables.uploads.put({ id, attachment, missing, isDiscarded: true });
}

export class FileStore {
  #database;
  #owner = uuid();
  #openedAt = Date.now();

  /** @param {Database} database */
  constructor(database) {
    this.#database = database;
  }

  /** @param {string} id @returns {Promise<{ entry?: Entry, upload?: Upload }>} */
  get(id) {
    return this.#database.read(["files", "uploads"], async ({ files, uploads }) => ({
      entry: await files.get(id),
      upload: await uploads.get(id),
    }));
  }

  /** Returns the uploads with these ids, or all. @param {string[]} [ids] @returns {Promise<Upload[]>} */
  uploads(ids) {
    return this.#database.read(["uploads"], async ({ uploads }) => {
      if (!ids) return uploads.list();
      return (await Promise.all(ids.map((id) => uploads.get(id)))).flatMap((row) => row ?? []);
    });
  }

  /** Returns those of `ids` whose files are complete. @param {string[]} ids */
  async complete(ids) {
    if (ids.length === 0) return [];
    const entries = await this.#database.read(["files"], ({ files }) =>
      Promise.all(ids.map((id) => files.get(id))),
    );
    return ids.filter((_, index) => entries[index]?.isComplete);
  }

  /**
   * @param {string} id
   * @param {number} index
   * @returns {Promise<Uint8Array<ArrayBuffer> | undefined>}
   */
  part(id, index) {
    return this.#database.read(["parts"], ({ parts }) => parts.get([id, index]));
  }

  /**
   * Returns the parts of a file, if it is complete.
   * @param {Attachment} attachment
   * @returns {Promise<Uint8Array<ArrayBuffer>[] | undefined>}
   */
  async read(attachment) {
    const id = cacheId(attachment);
    const content = await this.#database.read(["files", "parts"], async ({ files, parts }) =>
      (await files.get(id))?.isComplete ? parts.list(rangeOf(id)) : undefined,
    );
    // A full disk must not prevent reading.
    await this.#updateEntry(id, { usedAt: Date.now() }).catch(() => {});
    return content;
  }

  /** Returns false if another tab is moving a part of the file. @param {Attachment} attachment */
  claim(attachment) {
    const id = cacheId(attachment);
    return this.#write(async ({ files }) => {
      const at = Date.now();
      /** @type {Entry} */
      const entry = (await files.get(id)) ?? { id, file: attachment.file, bytes: 0, usedAt: at };
      // An older claim is most likely from this page before a reload.
      const claimedAt = entry.claim?.at ?? 0;
      if (claimedAt > this.#openedAt && Math.abs(at - claimedAt) < CLAIM_MS) return false;
      files.put({ ...entry, claim: { owner: this.#owner, at } });
      return true;
    });
  }

  /** @param {string} id */
  release(id) {
    return this.#write(async ({ files }) => {
      const entry = await files.get(id);
      if (entry?.claim?.owner !== this.#owner) return;
      if (entry.bytes || entry.isComplete) files.put({ ...entry, claim: undefined });
      else files.delete(id);
    });
  }

  /**
   * Stores the next part of a download.
   * @param {string} id
   * @param {number} index
   * @param {Uint8Array<ArrayBuffer>} part
   */
  append(id, index, part) {
    return this.#write(async ({ files, parts }) => {
      const entry = await files.get(id);
      // Another tab may have stored this part, or removed the file.
      if (!entry || partIndexes(entry.bytes).length !== index) return;
      parts.put(part, [id, index]);
      files.put({ ...entry, bytes: entry.bytes + part.length, usedAt: Date.now() });
    });
  }

  /** @param {string} id @param {number} size */
  markComplete(id, size) {
    return this.#write(async ({ files }) => {
      const entry = await files.get(id);
      if (entry?.bytes === size) files.put({ ...entry, isComplete: true });
    });
  }

  /**
   * Without `changes`, the upload ends.
   * @param {Upload} before
   * @param {Partial<Upload>} [changes]
   */
  updateUpload({ id, isDiscarded }, changes) {
    return this.#write(async ({ uploads }) => {
      const upload = await uploads.get(id);
      if (!upload || upload.isDiscarded !== isDiscarded) return;
      if (changes) uploads.put({ ...upload, ...changes });
      else if (!isUnsent(upload)) uploads.delete(id);
    });
  }

  /** @param {string} id */
  remove(id) {
    return this.#write((tables) => removeFile(tables, id));
  }

  /** @param {string} id */
  discard(id) {
    return this.#write((tables) => discardFile(tables, id), "strict");
  }

  /** @param {(entry: Entry) => boolean} isUnwanted */
  removeCached(isUnwanted) {
    return this.evict((entries) => entries.filter(isUnwanted), "strict");
  }

  /**
   * @param {(entries: Entry[]) => Entry[]} select It never gets an unsent file.
   * @param {"strict" | "relaxed"} durability
   */
  evict(select, durability) {
    return this.#write(async (tables) => {
      const uploads = await tables.uploads.list();
      const unsent = new Set(uploads.filter(isUnsent).map(({ id }) => id));
      const entries = (await tables.files.list()).filter(({ id }) => !unsent.has(id));
      for (const { id } of select(entries)) removeFile(tables, id);
    }, durability);
  }

  /** @param {string} id @param {Partial<Entry>} changes */
  #updateEntry(id, changes) {
    return this.#write(async ({ files }) => {
      const entry = await files.get(id);
      if (entry) files.put({ ...entry, ...changes });
    });
  }

  /**
   * Progress needs no sync of the disk: after a power cut, a part is only moved again.
   * @template T
   * @param {(tables: Tables) => T | Promise<T>} run
   * @param {"strict" | "relaxed"} [durability]
   */
  #write(run, durability = "relaxed") {
    return this.#database.write(FILE_TABLES, run, durability);
  }
}
