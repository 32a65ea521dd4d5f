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
 * @module
 */

import * as Y from "yjs";
import { fieldsOf } from "./copy/app/form.js";
import { report } from "./copy/app/live.js";
import { uuid } from "./util.js";

/** @import { Doc, LocalCopy, Refusal } from "./client.js" */

/** @typedef {Doc<Record<string, unknown>>} Segment */

/** Each request has the whole open segment, so a segment ends at this size. */
const SEGMENT_BYTES = 1_000;
const SEND_DELAY_MS = 2_000;
/** With more segments, the next writer compacts them. */
const MAX_SEGMENTS = 32;
/** Compaction reads at most this many characters, so that its result crosses a bad line. */
const MAX_COMPACTED_CHARS = 250_000;

/** @param {Uint8Array} bytes */
const toBase64 = (bytes) => btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));

/** @param {unknown} text */
const fromBase64 = (text) => Uint8Array.from(atob(String(text)), (char) => char.charCodeAt(0));

/** Connects a `Y.Doc` with a copy. It sends the event `state` when `state` or `error` may have changed. */
export class YjsProvider extends EventTarget {
  #copy;
  #prefix;
  #doc;
  #sendDelayMs;
  /** The database of the user who has opened the document. */
  #database;
  #unsubscribe = () => {};
  #closing = new AbortController();
  /** The segments that the document contains. @type {Segment[]} */
  #segments = [];
  /** The open segment, with its stored updates as one. @type {{ id: string, writes: number, updates: Uint8Array[] }} */
  #open = { id: uuid(), writes: 0, updates: [] };
  /** The updates that are not on the disk yet. @type {Uint8Array[]} */
  #unstored = [];
  #lastWrite = Promise.resolve();
  /** @type {Promise<void> | undefined} */
  #compaction;
  #mayCompact = false;
  /** Why the device could not store the last update. The next one tries again. @type {unknown} */
  error;
  /** Resolves when the document has all that the copy had on its disk. @type {Promise<void>} */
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
    const query = copy.collection(prefix).query({ filter: ({ _id }) => !_id.includes("/") });
    if (doc.store.clients.size) this.#onUpdate(Y.encodeStateAsUpdate(doc));
    doc.on("update", this.#onUpdate);
    doc.on("destroy", this.destroy);
    this.whenLoaded = new Promise((resolve) => {
      this.#unsubscribe = query.subscribe((segments) => {
        this.#onSegments(segments);
        if (query.isLoaded) resolve();
      });
    });
    copy.addEventListener("change", () => this.#restore().catch(report), this.#closing);
    this.#restore().catch(report);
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
    return this.#segments.find(({ _refusal }) => _refusal)?._refusal;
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
    const finish = (/** @type {unknown} */ error) => {
      this.error = error;
      this.dispatchEvent(new Event("state"));
      if (error) report(error);
    };
    this.whenStored().then(finish, finish);
  };

  async #store() {
    const count = this.#unstored.length;
    if (count === 0) return;
    const update = Y.mergeUpdates([...this.#open.updates, ...this.#unstored]);
    await this.#put(this.#open.id, ++this.#open.writes, update, this.#sendDelayMs);
    this.#unstored.splice(0, count);
    if (update.length < SEGMENT_BYTES) this.#open.updates = [update];
    else this.#open = { id: uuid(), writes: 0, updates: [] };
    this.#mayCompact = true;
  }

  /** @param {string} id @param {number} field @param {Uint8Array} update */
  #put(id, field, update, delayMs = 0) {
    const edit = {
      collection: "maps",
      key: this.#prefix + id,
      op: "put",
      fields: { [field]: toBase64(update) },
    };
    return this.#copy.session.write([{ edit, database: this.#database }], { delayMs });
  }

  /** @param {readonly Segment[]} segments */
  #onSegments(segments) {
    this.#database ??= this.#copy.session.database;
    if (this.#database !== this.#copy.session.database) return;
    const known = new Set(this.#segments);
    this.#segments = segments.filter(
      (segment) => known.has(segment) || applySegment(this.#doc, segment, this),
    );
    // Yjs parks an update that comes early. If that update has gaps, as a compacted one can, Yjs may
    // miss the arrival of what it waits for. So the parked updates get another try.
    const parked = this.#doc.store.pendingStructs;
    if (parked) Y.applyUpdateV2(this.#doc, parked.update, this);
    this.dispatchEvent(new Event("state"));
    // A reader may lack the right to write. After an error, the next writer compacts.
    if (this.#mayCompact && this.#copy.state.isOnline && !this.refusal)
      this.#compaction ??= this.#compact()
        .catch(() => {})
        .finally(() => {
          this.#compaction = undefined;
        });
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

  /** Later updates need the earlier ones, and a repeated update does no harm. So none stays behind. */
  async #restore() {
    const copy = this.#copy;
    const isOurs = (/** @type {{ key: string }} */ { key }) => key.startsWith(this.#prefix);
    for (const { seq, edit } of copy.state.setAside ? await copy.setAside() : [])
      if (isOurs(edit)) await copy.resend(seq);
    for (const change of copy.state.refused ? await copy.pending() : [])
      if (isOurs(change) && change.edits[0].state === "failed") await copy.retry(change);
  }
}

/** Returns false if a record has something else than updates. @param {Y.Doc} doc @param {Segment} segment @param {unknown} [origin] */
function applySegment(doc, segment, origin) {
  try {
    for (const text of Object.values(fieldsOf(segment)))
      Y.applyUpdate(doc, fromBase64(text), origin);
    return true;
  } catch (error) {
    report(error);
    return false;
  }
}
