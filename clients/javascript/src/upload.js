// Sends the edits of a local copy, and stores their results.

import { begin, committed, resultOf, rowKey } from "./database.js";
import { applyEdit, isMerged, lostFields } from "./edits.js";
import { formatJson, setBounded } from "./util.js";

/** @import { GrapevineError } from "./error.js" */
/** @import { Grapevine } from "./grapevine.js" */
/** @import { Edit, PendingEdit } from "./types.js" */

/** A request takes this many edits, and about this many characters. */
const MAX_EDITS = 500;
const MAX_EDITS_CHARS = 2_000_000;

/**
 * Entities in different partitions can have equal versions.
 * @param {Edit} edit
 * @param {string | undefined} version
 */
const versionKey = (edit, version) => JSON.stringify([edit.collection, rowKey(edit), version]);
/** Maximum number of outcomes of merged edits that are retained until somebody has read them. */
const MAX_MERGED_OUTCOMES = 200;

/** Takes edits from the queue. An edit that is not applied moves to the outcomes. */
export class Uploader {
  #client;
  #database;
  #signal;
  #maxEdits = MAX_EDITS;
  /**
   * The version after an edit of this client was merged, by the version before.
   * @type {Map<string, string>}
   */
  #versions = new Map();

  /** @param {Grapevine} client @param {IDBDatabase} database @param {AbortSignal} signal */
  constructor(client, database, signal) {
    this.#client = client;
    this.#database = database;
    this.#signal = signal;
  }

  /**
   * Returns `version` with the edits of this client that were merged since.
   * @param {Edit} edit
   * @param {string | undefined} version
   */
  latestVersion(edit, version) {
    while (this.#versions.has(versionKey(edit, version)))
      version = this.#versions.get(versionKey(edit, version));
    return version;
  }

  /**
   * Sends some of the edits that wait, and returns them. Returns nothing if there are none.
   * @returns {Promise<{ merged: PendingEdit[], failed: PendingEdit[] } | undefined>}
   */
  async send() {
    const signal = this.#signal;
    const queue = begin(this.#database, "readwrite", "edits").edits;
    const waiting = await resultOf(queue.getAll(null, this.#maxEdits));
    let chars = 0;
    const batch = waiting.filter((edit, index) => {
      chars += formatJson(edit).length;
      return chars < MAX_EDITS_CHARS || index === 0;
    });
    if (batch.length === 0) {
      this.#maxEdits = MAX_EDITS;
      return undefined;
    }
    const counts = batch.filter((edit) => edit.collection === "counters" && !edit.isSent);
    for (const count of counts) queue.put({ ...count, isSent: true });
    await committed(queue);
    const edits = batch.map(({ seq, isSent, name, ...edit }) => edit);
    const json = { now: new Date().toISOString(), edits };
    let results;
    try {
      const call = { json, repeatable: true, signal };
      ({ results } = await this.#client.request("POST", "/v1/merge", call));
    } catch (error) {
      const { status, message, field } = /** @type {GrapevineError} */ (error);
      if (![400, 403, 413, 422].includes(status) || field === "Origin") throw error;
      // One edit must not hold up the others.
      this.#maxEdits = 1;
      if (batch.length > 1) return this.send();
      results = [{ status: "rejected", why: message }];
    }
    for (const [index, result] of results.entries()) {
      if (result.status === "already_there")
        result.later = await lostFields(this.#client, batch[index]);
      if (result.leaves_out_later) result.later = [];
    }
    signal.throwIfAborted();
    await this.#storeResults(batch, results);
    return {
      merged: batch.filter((_, index) => isMerged(results[index])),
      failed: batch.filter((_, index) => !isMerged(results[index])),
    };
  }

  /** Takes edits from the queue. @param {PendingEdit[]} batch @param {any[]} results */
  async #storeResults(batch, results) {
    const {
      entities,
      edits: pending,
      outcomes,
    } = begin(this.#database, "readwrite", "entities", "edits", "outcomes");
    for (const [index, result] of results.entries()) {
      const edit = batch[index];
      const entity = [edit.collection, rowKey(edit)];
      // Another tab may have sent it too.
      if (!(await resultOf(pending.get(edit.seq)))) continue;
      pending.delete(edit.seq);
      const { status, later, why, version } = result;
      if (later || !isMerged(result)) outcomes.add({ edit, status, later, why });
      if (!isMerged(result)) continue;
      if (version && edit.version && version !== edit.version) {
        // An edit that undoes an earlier one can lead back to an earlier version.
        this.#versions.delete(versionKey(edit, version));
        setBounded(this.#versions, versionKey(edit, edit.version), version);
      }
      if (status !== "applied") continue;
      const stored = await resultOf(entities.get(entity));
      const value = applyEdit(stored?.value, edit);
      if (value === undefined) entities.delete(entity);
      else
        entities.put({
          ...stored,
          collection: edit.collection,
          key: entity[1],
          value: { ...value, ...(version && { version }) },
        });
      // Later edits of the same entity were made with this one in view.
      for (const next of await resultOf(
        pending.index("entity").getAll([edit.collection, edit.key]),
      ))
        if (rowKey(next) === entity[1]) pending.put({ ...next, version: version ?? next.version });
    }
    if (results.some(({ later }) => later)) {
      const merged = (await resultOf(outcomes.getAll())).filter(isMerged);
      for (const { seq } of merged.slice(0, -MAX_MERGED_OUTCOMES)) outcomes.delete(seq);
    }
    await committed(outcomes);
  }
}
