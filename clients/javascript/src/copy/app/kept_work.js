// The work that waits for a person's decision: changes that are refused or set aside, and failed files.

import { applyEdits } from "../edits.js";
import { groupBy } from "../queue.js";
import { isCreation } from "../sync/map_change.js";
import { explain } from "./explain.js";
import { attachmentsOf } from "./files/attachment.js";
import { formatReading } from "./form.js";
import { Live, report } from "./live.js";

/** @import { Fields, MapEntry, PendingChange, UnsentFile } from "../../types.js" */
/** @import { Doc } from "./collection.js" */
/** @import { LocalCopy } from "./local_copy.js" */

/**
 * @template T
 * @typedef {object} KeptWork All such work of one record or counter.
 * @property {string} collection
 * @property {string} key
 * @property {string} message The reason, for the person.
 * @property {T} [value] The fields of the record as the person last saw it, if the device has them.
 * @property {boolean} isHidden True if no query has the record, for example because it is deleted.
 * @property {() => Promise<void>} retry
 * @property {(options?: { with?: readonly string[] }) => Promise<void>} discard
 */
/**
 * @typedef {object} UnsavedWork
 * @property {(KeptWork<Fields> & { change?: PendingChange })[]} kept
 * @property {Set<string>} uploading The keys of the records whose files wait.
 * @internal
 */

/** @type {UnsavedWork} */
const NOTHING = { kept: [], uploading: new Set() };
/** @type {WeakMap<LocalCopy, LiveUnsavedWork>} */
const ofCopies = new WeakMap();

/** All subscribers of a copy share one reading. @param {LocalCopy} copy @internal */
export function unsavedWork(copy) {
  const live = ofCopies.get(copy) ?? new LiveUnsavedWork(copy);
  ofCopies.set(copy, live);
  return live;
}

/**
 * @extends {Live<UnsavedWork>}
 * @internal
 */
export class LiveUnsavedWork extends Live {
  #copy;
  #lastRead = Promise.resolve();
  /** The read that has not begun. @type {Promise<void> | undefined} */
  #nextRead;

  /** @param {LocalCopy} copy */
  constructor(copy) {
    super(NOTHING, () => this.#follow(), copy.session);
    this.#copy = copy;
  }

  #follow() {
    const listening = new AbortController();
    let counts = "";
    const onState = () => {
      const { refused, setAside, waitingFiles, failedFiles } = this.#copy.state;
      const before = counts;
      counts = `${[refused, setAside, waitingFiles, failedFiles, this.#copy.session.database]}`;
      if (counts !== before) this.refresh();
    };
    const onChange = () => this.getSnapshot().kept.length && this.refresh();
    this.#copy.addEventListener("state", onState, listening);
    this.#copy.addEventListener("change", onChange, listening);
    onState();
    return () => listening.abort();
  }

  /** Resolves when the value has all changes so far. */
  refresh() {
    const { session } = this.#copy;
    const update = async () => {
      this.#nextRead = undefined;
      await session.ready;
      const { database } = session;
      const work = await readWork(this.#copy);
      if (database === session.database) this.publish(work);
    };
    this.#nextRead ??= this.#lastRead
      .then(update)
      .catch((error) => void (session.isStopped || report(error)));
    this.#lastRead = this.#nextRead;
    return this.#nextRead;
  }
}

/** @param {LocalCopy} copy @returns {Promise<UnsavedWork>} */
async function readWork(copy) {
  const store = await copy.session.ready;
  const changes = await store.keptChanges();
  const files = (await copy.session.files.current()).knownUnsent();
  const parts = [
    ...changes,
    ...files
      .filter(({ state }) => state === "failed")
      .sort((one, other) => (one.attachment.file < other.attachment.file ? -1 : 1))
      .map((file) => ({ collection: "maps", ...file })),
  ];
  const groups = [...groupBy(parts, ({ collection, key }) => `${collection} ${key}`).values()];
  const keys = groups.flatMap(([{ collection, key }]) => (collection === "maps" ? key : []));
  const shown = new Map((await store.read("maps", keys)).map(({ key, value }) => [key, value]));
  const kept = groups.map((group) => {
    const [{ collection, key }] = group;
    const own = group.filter((part) => "edits" in part);
    const failed = group.filter((part) => "attachment" in part);
    const fields = collection === "maps" ? shown.get(key)?.fields : undefined;
    // What is set aside comes last, and has the whole record.
    const change = own.at(-1);
    const edits = change && isCreation(change.edits[0]) ? change.edits : [];
    const whole = /** @type {MapEntry | undefined} */ (applyEdits(undefined, edits));
    return {
      collection,
      key,
      change,
      message: explain(change?.refusal ?? failed[0].error ?? {}),
      value: fields ?? whole?.fields,
      isHidden: collection === "maps" && !fields,
      retry: () => retry(copy, own),
      discard: (/** @type {{ with?: readonly string[] } | undefined} */ options) =>
        discard(copy, own, failed, options?.with),
    };
  });
  const uploading = new Set(files.flatMap(({ key, state }) => (state === "failed" ? [] : key)));
  return kept.length + uploading.size ? { kept, uploading } : NOTHING;
}

/** @param {LocalCopy} copy @param {PendingChange[]} changes */
async function retry(copy, changes) {
  for (const change of changes) await copy.retry(change);
  copy.session.files.retry();
}

/**
 * @param {LocalCopy} copy
 * @param {PendingChange[]} changes
 * @param {UnsentFile[]} files
 * @param {readonly string[]} [others]
 */
async function discard(copy, changes, files, others) {
  for (const change of changes) await copy.discard(change, { with: others });
  for (const { key, attachment } of files) {
    // A node may have the description of the file, and others would wait for its content for ever.
    const record = await (await copy.session.ready).get("maps", key);
    for (const [name, field] of Object.entries(record?.fields ?? {}))
      if (attachmentsOf(field).some(({ file }) => file === attachment.file))
        await copy.collection(key).detach("", name, attachment);
    await copy.discardFile(attachment);
  }
}

/**
 * Returns the records under `prefix` that only this device has kept, in the form of a query's.
 * @param {UnsavedWork["kept"]} kept
 * @param {string} prefix
 * @param {string} [database]
 * @returns {Doc<Fields>[]}
 * @internal
 */
export function hiddenRecords(kept, prefix, database) {
  return kept.flatMap(({ key, value: fields, isHidden, change }) => {
    if (!isHidden || !fields || !change || !key.startsWith(prefix)) return [];
    return {
      ...fields,
      _id: key.slice(prefix.length),
      _version: formatReading({ key, database, read: { fields } }),
      _conflicts: 0,
      _updatedAt: change.edits[0].at,
      _state: "refused",
      _refusal: change.refusal,
    };
  });
}
