// Keeps the cached files within `fileCacheBytes`.
//
// A pass reads the entries of all files. Between passes, this adds up the files that arrive, so
// that a pass runs only when the cache may be too large.

/** @import { Interests } from "./downloads.js" */
/** @import { Entry, FileStore } from "./file_store.js" */

/** Another tab may still be fetching a file that got a part this recently. */
const ACTIVE_DOWNLOAD_MS = 60_000;
/** Each file counts as at least this size, which limits the number of entries. */
const MIN_ENTRY_BYTES = 4_096;
/** A full cache also loses this share of its files. Otherwise each new file would need a pass. */
const SPARE_SHARE = 1 / 16;

/** @param {number} size */
export const cacheCost = (size) => Math.max(size, MIN_ENTRY_BYTES);

export class CacheLimit {
  #store;
  #maxBytes;
  #interests;
  /** The cost of each file that `#bytes` includes. @type {Map<string, number>} */
  #costs = new Map();
  /** The cache has at most this size. It is unknown before the first pass. */
  #bytes = Infinity;
  /** @type {Promise<void> | undefined} */
  #nextPass;

  /** @param {FileStore} store @param {number} maxBytes @param {Interests} interests */
  constructor(store, maxBytes, interests) {
    this.#store = store;
    this.#maxBytes = maxBytes;
    this.#interests = interests;
  }

  /** Call it when a file has grown, is sent, or is no longer in use. @param {string} id @param {number} bytes */
  count(id, bytes) {
    if (this.#interests.inUse.has(id)) return;
    this.#bytes += cacheCost(bytes) - (this.#costs.get(id) ?? 0);
    this.#costs.set(id, cacheCost(bytes));
  }

  /** The calls of one moment share one pass. If it fails, the next pass does its work. */
  async trim() {
    if (this.#bytes <= this.#maxBytes) return;
    this.#nextPass ??= Promise.resolve().then(() => {
      this.#nextPass = undefined;
      return this.evictTo(this.#maxBytes).catch(() => {});
    });
    await this.#nextPass;
  }

  /**
   * Evicts files until the cache fits, the least recently used first. Files that are unsent or in
   * use stay, and do not count.
   * @param {number} maxBytes
   */
  async evictTo(maxBytes) {
    const { inUse, ahead } = this.#interests;
    const select = (/** @type {Entry[]} */ entries) => {
      const unused = entries.filter(({ id }) => !inUse.has(id));
      const evicted = selectEvicted(unused, maxBytes, ahead);
      this.#costs.clear();
      this.#bytes = 0;
      for (const entry of unused) if (!evicted.has(entry)) this.count(entry.id, entry.bytes);
      return [...evicted];
    };
    await this.#store.evict(select, "relaxed").catch((error) => {
      this.#bytes = Infinity;
      throw error;
    });
  }
}

/** @param {Entry[]} entries @param {number} maxBytes @param {Interests["ahead"]} ahead */
function selectEvicted(entries, maxBytes, ahead) {
  const priority = (/** @type {Entry} */ { id }) => Number(ahead.has(id));
  const candidates = entries
    .filter(
      ({ isComplete, usedAt }) => isComplete || Math.abs(Date.now() - usedAt) >= ACTIVE_DOWNLOAD_MS,
    )
    .sort((one, other) => priority(other) - priority(one) || other.usedAt - one.usedAt);
  /** @type {Set<Entry>} */
  const evicted = new Set();
  let freeBytes = maxBytes;
  for (const entry of candidates)
    if (cacheCost(entry.bytes) > freeBytes) evicted.add(entry);
    else freeBytes -= cacheCost(entry.bytes);
  if (evicted.size === 0) return evicted;
  const kept = candidates.filter((entry) => !evicted.has(entry));
  for (const entry of kept.slice(Math.ceil(kept.length * (1 - SPARE_SHARE))))
    if (!ahead.has(entry.id)) evicted.add(entry);
  return evicted;
}
