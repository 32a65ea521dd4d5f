// Sorts by a column without an index: the browser reads the matching records once, and then only those that change.
import { compareValues } from "../../../../../../clients/javascript/src/client.js";
import { formatJson, sleep } from "../../../../../../clients/javascript/src/util.js";
import { grapevine, LIST_WAIT_MS } from "../../data.js";
import { cellValue } from "./columns.js";

/** @typedef {import("./columns.js").MapEntry} MapEntry */

/** Maximum size of the records in memory, in characters of JSON. */
const MAX_CHARS = 40_000_000;
/** With more changed keys, one scan is cheaper than a request for each. */
const MAX_CHANGED_KEYS = 200;

/** One page can be a long scan. A request that ends early leaves the node with its work, and is repeated. */
const SCAN_TIMEOUT_MS = 30_000;

/**
 * @param {import("../../../../../../clients/javascript/src/types.js").Call["query"]} query @param {AbortSignal} [signal]
 * @returns {Promise<{ items: MapEntry[], next: string | null, count?: number }>}
 */
export function requestPage(query, signal) {
  return grapevine.request("GET", "/v1/maps", { query, signal, timeoutMs: SCAN_TIMEOUT_MS });
}

/** Sorts as a node does. @param {MapEntry[]} records @param {{ order: string, descending: boolean }} query */
export function sortRecords(records, { order, descending }) {
  const entries = records.map((record) => ({ record, value: cellValue(record, order) }));
  entries.sort((one, other) => compareValues(one.value, other.value) || compareValues(one.record.key, other.record.key));
  return (descending ? entries.reverse() : entries).map(({ record }) => record);
}

/** All records of one prefix and filter. It does nothing before the first `read`. */
export class RecordCache {
  /** @type {Map<string, MapEntry>} */
  #records = new Map();
  #chars = 0;
  /** @type {Set<string>} */
  #changedKeys = new Set();
  #needsScan = true;
  #closing = new AbortController();
  /** The last update. They run one after the other. @type {Promise<unknown> | undefined} */
  #update;
  #selection;
  isTruncated = false;

  /** @param {{ prefix: string, where?: string, invalid?: boolean }} selection */
  constructor(selection) {
    this.#selection = selection;
  }

  async read() {
    const update = (this.#update ?? this.#watch()).then(() => this.#refresh());
    this.#update = update.catch(() => {
      this.#needsScan = true;
    });
    await update;
    return [...this.#records.values()];
  }

  close() {
    this.#closing.abort();
  }

  /** Resolves when the stream is open, so that it has each change that the scan misses. */
  #watch() {
    const onGap = () => {
      this.#needsScan = true;
    };
    const onChange = (/** @type {{ key: string }} */ { key }) =>
      this.#changedKeys.size < MAX_CHANGED_KEYS ? this.#changedKeys.add(key) : onGap();
    const opening = new Promise((onState) => {
      const subscription = grapevine.watch({ collection: "maps", prefix: this.#selection.prefix }, onChange, { onGap, onState });
      this.#closing.signal.addEventListener("abort", () => subscription.close());
    });
    return Promise.race([opening.then(onGap), sleep(LIST_WAIT_MS)]);
  }

  async #refresh() {
    const keys = [...this.#changedKeys];
    this.#changedKeys.clear();
    if (this.#needsScan) return this.#scan();
    for (const key of keys) {
      // The shortest key with this prefix is the first.
      const [record] = (await this.#request({ prefix: key, limit: 1 })).items;
      this.#chars -= formatJson(this.#records.get(key))?.length ?? 0;
      this.#records.delete(key);
      if (record?.key === key) this.#add(record);
    }
  }

  async #scan() {
    this.#needsScan = false;
    this.isTruncated = false;
    this.#records.clear();
    this.#chars = 0;
    let cursor = null;
    do {
      const { items, next } = await this.#request({ cursor, limit: 1_000 });
      for (const record of items) this.#add(record);
      cursor = next;
    } while (cursor && !this.isTruncated);
  }

  /** @param {MapEntry} record */
  #add(record) {
    if (this.#chars < MAX_CHARS) {
      this.#chars += formatJson(record).length;
      this.#records.set(record.key, record);
    } else this.isTruncated = true;
  }

  /** @param {object} query @returns {Promise<{ items: MapEntry[], next: string | null }>} */
  #request(query) {
    return requestPage({ ...this.#selection, ...query }, this.#closing.signal);
  }
}
