/**
 * Stores a Yjs document in a local copy, so that several people can edit one text, also offline.
 *
 * The document is the sum of the Yjs updates in the maps under a prefix. Each provider gathers its
 * updates in a map of its own, a *segment*, and begins another when that is full. Each write of a
 * segment uses a new field, so the content of a field never changes.
 *
 * Compaction stores many fields as one. When a node has that, it removes exactly those fields. So
 * any number of devices can compact at once, and no update of an offline device is affected.
 *
 * An update is visible only together with all earlier ones. If the copy loses one that the open
 * document has, for example because somebody deletes the records, the document has a *gap*. No other
 * device could show further updates. So the provider then keeps the whole document as one refused
 * segment, until the application calls `retry`.
 *
 * @module
 */

import * as Y from "yjs";
import { fieldsOf, readingOf } from "./copy/app/form.js";
import { report } from "./copy/app/live.js";
import { throttle, toBase64, uuid } from "./util.js";
import {
  applyUpdate,
  deletionsOf,
  fromBase64,
  hasDeletedContent,
  sumOf,
  withoutDeletedContent,
} from "./yjs_updates.js";

export { YjsField } from "./yjs_field.js";

/** @import { Doc, LocalCopy, Refusal } from "./client.js" */

/** @typedef {Doc<Record<string, unknown>>} Segment */

/** Each request has the whole open segment, so a segment ends at this size. */
const SEGMENT_BYTES = 1_000;
const SEND_DELAY_MS = 2_000;
const FULL_DISK_PAUSE_MS = 2_000;
/** With more segments, the next writer compacts them. */
const MAX_SEGMENTS = 32;
/** Compaction reads at most this many characters, so that its result crosses a bad line. */
const MAX_COMPACTED_CHARS = 250_000;

/** @param {Segment} segment */
const updatesOf = (segment) => Object.values(fieldsOf(segment)).map(fromBase64);

/** The name of each field begins with a number, which rises with each write. @param {Segment} segment */
const lastWriteOf = (segment) =>
  Math.max(...Object.keys(fieldsOf(segment)).map((name) => Number.parseInt(name, 10) || 0));

/** True for the segment that has the whole document after a gap. @param {Segment} segment */
const isWithheld = ({ _refusal }) => _refusal?.kind === "incomplete";

/** Connects a `Y.Doc` with a copy. It sends the event `state` when `state` or `error` may have changed. */
export class YjsProvider extends EventTarget {
  #copy;
  #prefix;
  #doc;
  #sendDelayMs;
  /** The database of the user who has opened the document. */
  #database;
  #query;
  #unsubscribe = () => {};
  #closing = new AbortController();
  /** The segments that the document contains. @type {Segment[]} */
  #segments = [];
  /** The open segment, with its stored updates as one. @type {{ id: string, writes: number, updates: Uint8Array[] }} */
  #open = { id: uuid(), writes: 0, updates: [] };
  /** The updates that are in no ordinary segment yet. @type {Uint8Array[]} */
  #unstored = [];
  #hasGap = false;
  /** True if a segment has lost content since the last search for a gap. */
  #mayHaveGap = false;
  /** True if this device has had an unsent segment, perhaps from before a reload. */
  #hasWritten = false;
  /** True if the refused segment of a gap lacks some typing. */
  #mustWithhold = false;
  #lastWrite = Promise.resolve();
  /** @type {Promise<void> | undefined} */
  #compaction;
  #mayCompact = false;
  /** Why the device could not store the last update. It tries again by itself. @type {unknown} */
  error;
  /**
   * Resolves when the document has all that the copy had on its disk. If that is nothing, it waits
   * for the first download too, unless a request fails.
   * @type {Promise<void>}
   */
  whenLoaded;

  /**
   * @param {LocalCopy} copy
   * @param {string} prefix It ends with a slash. No other record may be under it.
   * @param {Y.Doc} doc
   * @param {{ sendDelayMs?: number }} [options] Updates are stored at once, and sent after this time.
   */
  constructor(copy, prefix, doc, { sendDelayMs = SEND_DELAY_MS } = {}) {
    super();
    if (!prefix.endsWith("/"))
      throw new TypeError('the prefix must end with a slash, as in "texts/1/"');
    this.#copy = copy;
    this.#prefix = prefix;
    this.#doc = doc;
    this.#sendDelayMs = sendDelayMs;
    this.#database = copy.session.database;
    this.#query = copy.collection(prefix).query({ filter: ({ _id }) => !_id.includes("/") });
    if (doc.store.clients.size) this.#onUpdate(Y.encodeStateAsUpdate(doc));
    doc.on("update", this.#onUpdate);
    doc.on("destroy", this.destroy);
    this.whenLoaded = this.#load();
    // For example, the user has signed in again.
    copy.addEventListener("change", () => this.error && this.#storeSoon(), this.#closing);
  }

  async #load() {
    await new Promise((resolve) => {
      this.#closing.signal.addEventListener("abort", resolve);
      this.#unsubscribe = this.#query.subscribe((segments) => {
        this.#onSegments(segments);
        if (this.#query.isLoaded) resolve(undefined);
      });
    });
    if (this.#copy.state.setAside) await this.#loadDeleted();
    if (this.#doc.store.clients.size || this.#closing.signal.aborted) return;
    await this.#copy.session.whenDownloaded("maps", this.#prefix);
    await this.#copy.session.settle();
  }

  /** Somebody may have deleted the document while it was closed, with unsent typing in it. */
  async #loadDeleted() {
    const deleted = await this.#deletedSegments();
    if (deleted.length === 0) return;
    for (const { fields = {} } of deleted.flatMap(({ edits }) => edits))
      for (const text of Object.values(fields)) applyUpdate(this.#doc, fromBase64(text), this);
    this.#hasWritten = true;
    this.#findGap();
  }

  /** Returns the deleted segments that the copy has set aside. */
  async #deletedSegments() {
    return (await (await this.#copy.session.ready).keptChanges()).filter(
      ({ key, refusal }) =>
        refusal?.kind === "deleted" && key === this.#prefix + key.split("/").pop(),
    );
  }

  /** As `_state` of a record. @returns {Segment["_state"]} */
  get state() {
    if (this.refusal) return "refused";
    const isSaved =
      this.#unstored.length === 0 && this.#segments.every(({ _state }) => _state === "saved");
    return isSaved ? "saved" : "waiting";
  }

  /** As `_refusal` of a record. @returns {Refusal | undefined} */
  get refusal() {
    if (!this.#hasGap) return this.#segments.find(({ _refusal }) => _refusal)?._refusal;
    const reason = "the text builds on changes that were discarded, deleted or lost";
    return { kind: "incomplete", reason, key: this.#prefix, errors: [], mayHaveArrived: false };
  }

  /** Sends all that is refused or set aside. After a gap, that is the whole document. */
  async retry() {
    this.#mustWithhold ||= this.#hasGap;
    await this.whenStored();
    for (const change of await this.#copy.pending())
      if (change.key.startsWith(this.#prefix) && change.refusal) await this.#copy.retry(change);
    await this.whenStored();
  }

  /** Disconnects the document, and drops all its updates that no node has. Open a new one then. */
  async discard() {
    this.destroy();
    [this.#unstored, this.#mustWithhold] = [[], false];
    await this.whenStored().catch(() => {});
    for (const change of await this.#copy.pending())
      if (change.key === this.#prefix + change.key.split("/").pop())
        await this.#copy.discard(change);
  }

  /** Resolves when all updates so far are on the disk of this device. */
  whenStored() {
    const store = () => this.#store();
    this.#lastWrite = this.#lastWrite.then(store, store);
    return this.#lastWrite;
  }

  /** Disconnects the document. The copy still stores and sends its last updates. */
  destroy = () => {
    this.#closing.abort();
    this.#unsubscribe();
    this.#doc.off("update", this.#onUpdate);
    this.#doc.off("destroy", this.destroy);
  };

  /** @param {Uint8Array} update @param {unknown} [origin] */
  #onUpdate = (update, origin) => {
    if (origin === this) return;
    this.#unstored.push(update);
    this.#mustWithhold = true;
    this.#storeSoon();
  };

  #repeatSoon = throttle(() => this.#storeSoon(), FULL_DISK_PAUSE_MS);

  #storeSoon() {
    const finish = (/** @type {unknown} */ error) => {
      const isRepeat = String(error) === String(this.error);
      this.error = error;
      this.dispatchEvent(new Event("state"));
      if (error && !isRepeat) report(error);
      // No event says that the disk has space again. The document may be closed by then.
      if (Object(error).name === "QuotaExceededError" && !this.#copy.session.isStopped)
        this.#repeatSoon();
    };
    this.#copy.session.noteSave(this.whenStored().then(finish, finish));
  }

  async #store() {
    if (this.#hasGap) return this.#withhold();
    const count = this.#unstored.length;
    if (count === 0) return;
    const open = this.#open;
    const update = await this.#purge(Y.mergeUpdates([...open.updates, ...this.#unstored]), count);
    const options = { delayMs: this.#sendDelayMs, buildsOn: this.#prefix };
    await this.#put(open.id, ++open.writes, update, options);
    this.#unstored.splice(0, count);
    if (update.length < SEGMENT_BYTES) open.updates = [update];
    else this.#beginSegment();
    this.#mayCompact = true;
    // The gap has closed by itself: a compacted segment has arrived after the removal of its sources.
    const withheld = this.#hasGap ? undefined : this.#segments.find(isWithheld);
    if (withheld) await this.#copy.collection(this.#prefix).discard(withheld._id);
  }

  #beginSegment() {
    let id = uuid();
    // `#purge` needs the segments in their order, also those of one millisecond.
    while (id <= this.#open.id) id = uuid();
    this.#open = { id, writes: 0, updates: [] };
  }

  /**
   * Removes what the first `count` unstored updates delete from all segments that no node has. So a
   * pasted secret is never sent, and a pasted photo blocks no later text. A document with
   * `gc: false` keeps its deleted content, and sends it.
   * @param {Uint8Array} open The content of the open segment. It is returned without that too.
   * @param {number} count
   */
  async #purge(open, count) {
    const deletions = deletionsOf(Y.mergeUpdates(this.#unstored.slice(0, count)));
    const isAffected = (/** @type {Uint8Array} */ update) => hasDeletedContent(update, deletions);
    if (!this.#doc.gc || Y.decodeUpdate(deletions).ds.clients.size === 0) return open;
    const others = this.#segments.filter(
      (other) => other._id !== this.#open.id && !isWithheld(other),
    );
    const unsent = others.filter(({ _state }) => _state !== "saved");
    const updates = [...unsent.map((segment) => Y.mergeUpdates(updatesOf(segment))), open];
    for (const [index, update] of updates.entries()) {
      if (!isAffected(update)) continue;
      const saved = others.filter(({ _state }) => _state === "saved").flatMap(updatesOf);
      const earlier = [deletions, ...saved, ...updates.slice(0, index)];
      // The segment of another tab can build on a later one. It then takes in what builds on itself.
      updates[index] =
        withoutDeletedContent(update, earlier) ??
        withoutDeletedContent(update, [...earlier, ...updates.slice(index + 1)]) ??
        update;
      if (index < unsent.length) await this.#replace(unsent[index], updates[index]);
    }
    return updates[unsent.length];
  }

  /** Another tab may be writing this segment, so only the fields that were read go. @param {Segment} segment @param {Uint8Array} update */
  #replace(segment, update) {
    const { key, read, database } = readingOf(segment);
    const patch = {
      ...Object.fromEntries(Object.keys(read.fields).map((name) => [name, null])),
      [`${lastWriteOf(segment)}-${uuid()}`]: toBase64(update),
    };
    const edit = { collection: "maps", key, op: "patch", patch };
    const options = { delayMs: this.#sendDelayMs, buildsOn: this.#prefix };
    return this.#copy.session.write([{ edit, read, database }], options);
  }

  /** Stores the whole document as a refused segment. */
  async #withhold() {
    if (!this.#mustWithhold) return;
    this.#mustWithhold = false;
    const whole = Y.encodeStateAsUpdate(sumOf([Y.encodeStateAsUpdate(this.#doc)], this.#doc.gc));
    const id = this.#segments.find(isWithheld)?._id ?? uuid();
    await this.#put(id, 1, whole, { refusal: this.refusal }).catch((error) => {
      this.#mustWithhold = true;
      throw error;
    });
    // The refused segment has their content.
    for (const change of await this.#deletedSegments()) await this.#copy.discard(change);
  }

  /**
   * @param {string} id
   * @param {number} field
   * @param {Uint8Array} update
   * @param {{ delayMs?: number, refusal?: Refusal, buildsOn?: string }} [options]
   */
  #put(id, field, update, options) {
    const edit = {
      collection: "maps",
      key: this.#prefix + id,
      op: "put",
      fields: { [field]: toBase64(update) },
    };
    return this.#copy.session.write([{ edit, database: this.#database }], options);
  }

  /** @param {readonly Segment[]} segments */
  #onSegments(segments) {
    this.#database ??= this.#copy.session.database;
    if (this.#database !== this.#copy.session.database) return;
    const known = new Set(this.#segments);
    this.#segments = segments.filter(
      (segment) => known.has(segment) || applySegment(this.#doc, segment, this),
    );
    const current = new Map(this.#segments.map((segment) => [segment._id, segment]));
    const hasLostContent = (/** @type {Segment} */ old) => {
      const segment = current.get(old._id);
      return !segment || (segment !== old && lastWriteOf(segment) < lastWriteOf(old));
    };
    this.#mayHaveGap ||= [...known].some(hasLostContent);
    this.#hasWritten ||= this.#segments.some(({ _state }) => _state !== "saved");
    // After a sign-out, the segments are only missing until their download.
    const canJudge = this.#mayHaveGap && this.#query.isComplete;
    if (this.#hasGap || this.#segments.some(isWithheld)) this.#findGap();
    else if (canJudge) this.#findGapSoon();
    this.dispatchEvent(new Event("state"));
    // A reader may lack the right to write. After an error, the next writer compacts.
    if (this.#mayCompact && this.#copy.state.isOnline && !this.refusal)
      this.#compaction ??= this.#compact()
        .catch(() => {})
        .finally(() => {
          this.#compaction = undefined;
        });
  }

  /** A query can show a removal before the compacted segment of an earlier page. Writes wait too. */
  #findGapSoon() {
    this.#mayHaveGap = false;
    const find = async () => {
      await this.#copy.session.settle();
      if (this.#query.isComplete) this.#findGap();
      else this.#mayHaveGap = true;
    };
    this.#lastWrite = this.#lastWrite.then(find, find);
  }

  /** Compares the document with what a new device would show. */
  #findGap() {
    const stored = this.#segments.filter((segment) => !isWithheld(segment)).flatMap(updatesOf);
    const sum = sumOf([...stored, ...this.#unstored], true);
    const hasGap = !Y.equalSnapshots(Y.snapshot(sum), Y.snapshot(this.#doc));
    this.#mayHaveGap = false;
    if (hasGap === this.#hasGap) return;
    this.#hasGap = hasGap;
    // The person may have typed before the gap was known, for example offline.
    this.#mustWithhold =
      this.#unstored.length > 0 || (this.#hasWritten && Boolean(sum.store.pendingStructs));
    // The open segment may be what was discarded. It must not return with the next write.
    this.#beginSegment();
    this.#storeSoon();
  }

  async #compact() {
    const sizeOf = (/** @type {Segment} */ segment) =>
      Object.values(fieldsOf(segment)).join("").length;
    const small = this.#segments.filter(
      (segment) => segment._state === "saved" && sizeOf(segment) < MAX_COMPACTED_CHARS / 2,
    );
    if (small.length <= MAX_SEGMENTS) return;
    this.#mayCompact = false;
    const sources = [];
    const sum = new Y.Doc({ gc: this.#doc.gc });
    let chars = 0;
    for (const segment of small) {
      chars += sizeOf(segment);
      if (chars <= MAX_COMPACTED_CHARS && applySegment(sum, segment)) sources.push(segment);
    }
    const id = uuid();
    // This includes the updates that still wait for an earlier one.
    await this.#put(id, 1, Y.encodeStateAsUpdate(sum));
    await this.#copy.sync();
    const records = this.#copy.collection(this.#prefix);
    if ((await records.get(id))?._state !== "saved") return records.discard(id);
    const removals = sources.map((segment) => {
      const fields = Object.keys(fieldsOf(segment)).map((name) => [name, undefined]);
      return records.form(segment).save(Object.fromEntries(fields));
    });
    await Promise.all(removals);
  }
}

/** Returns false if a record has something else than updates. @param {Y.Doc} doc @param {Segment} segment @param {unknown} [origin] */
function applySegment(doc, segment, origin) {
  try {
    for (const update of updatesOf(segment)) applyUpdate(doc, update, origin);
    return true;
  } catch (error) {
    report(error);
    return false;
  }
}
