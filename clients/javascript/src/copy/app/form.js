// The one way to change a record: a form knows what the person has read, and what it has saved.

import { formatJson, readJson, writeJson } from "../../util.js";
import { isObject, isSame, memberOf, mergeMembers } from "../merge_patch.js";
import { pathsOf } from "../versions.js";

/** @import { Fields, ReadValue } from "../../types.js" */
/** @import { Doc } from "./collection.js" */
/** @import { RecordEdit, Session } from "./session.js" */

/**
 * @template T
 * @typedef {T extends readonly unknown[] ? T : T extends object ? { [K in keyof T]?: Changes<T[K]> |
 *   { $replace: T[K] } } : T} Changes Objects merge, arrays are replaced, and `undefined` removes a
 *   field. `{ $replace: value }` stores an object as a whole.
 */
/** @typedef {{ key: string, database?: string, read: ReadValue & { fields: Fields } }} Reading */

/** Returns the `_version` of a record. @param {Reading} reading @internal */
export const formatReading = (reading) => formatJson(reading);

/** @param {unknown} record @returns {Reading} @internal */
export function readingOf(record) {
  const version = memberOf(record, "_version");
  if (typeof version !== "string") throw new TypeError("pass a record from get, list or query");
  return readJson(version);
}

/** @param {unknown} record @returns {RecordEdit} @internal */
export function deletion(record) {
  const { key, database, read } = readingOf(record);
  return { edit: { collection: "maps", key, op: "delete" }, read, database };
}

/** Leaves out what a reading adds to a record. @param {unknown} record @internal */
export function fieldsOf(record) {
  if (!isObject(record)) throw new TypeError("the fields of a record must be an object");
  const { _id, _version, _conflicts, _updatedAt, _state, _refusal, ...fields } = record;
  return fields;
}

/**
 * Returns a deep copy of `changes` as JSON values. Unlike JSON, it keeps `undefined`.
 * @param {unknown} changes
 * @param {unknown} json
 * @returns {unknown}
 */
function snapshot(changes, json = readJson(writeJson(changes))) {
  if (!isObject(changes) || !isObject(json) || typeof changes.toJSON === "function") return json;
  const members = Object.entries(changes).map(([name, value]) => [
    name,
    value === undefined ? value : snapshot(value, json[name]),
  ]);
  return Object.fromEntries(members);
}

/** Returns the merge patch with those `changes` that differ from `known`. @param {unknown} known @param {Fields} changes @returns {Fields} */
function patchOf(known, changes) {
  const members = Object.entries(changes).flatMap(([name, value]) => {
    const old = memberOf(known, name);
    if (isSame(old, value)) return [];
    if (value === undefined) return [[name, null]];
    if (!isObject(value)) return [[name, value ?? { $replace: null }]];
    if (Object.keys(value).join() === "$replace")
      return isSame(old, value.$replace) ? [] : [[name, value]];
    const inner = patchOf(old, value);
    return isObject(old) && Object.keys(inner).length === 0 ? [] : [[name, inner]];
  });
  return Object.fromEntries(members);
}

/**
 * One reading of a record, from which a person edits it. No live update changes a form.
 * @template {object} T
 */
export class Form {
  #session;
  #reading;
  #hasSaved = false;
  /** Saves run one after the other, because each builds on the last. @type {Promise<unknown>} */
  #lastSave = Promise.resolve();

  /** @param {Session} session @param {Doc<T>} record @internal */
  constructor(session, record) {
    this.#session = session;
    this.#reading = readingOf(record);
  }

  /** A copy of the fields as this form has read them, or last saved them. */
  get value() {
    return /** @type {T} */ (readJson(formatJson(this.#reading.read.fields)));
  }

  /**
   * Stores those of `changes` that differ from `value`, so you can pass all fields or a few. A single
   * value is also stored if the record has another one by now. A value that somebody else has written
   * since the reading gives a conflict. Resolves when the change is on the disk of this device.
   *
   * The saves of one copy replace each other without a conflict. `undefined` removes no value that
   * this form has not read. With `$replace`, such a value becomes a conflict, or can stay if a
   * change of one member of the object is pending.
   * @param {Changes<T>} changes
   * @param {{ delayMs?: number }} [options] The copy waits this long for more saves before it sends.
   * @returns {Promise<void>}
   */
  async save(changes, { delayMs } = {}) {
    return Form.saveAll(this.#session, [Form.prepare(this, changes)], delayMs);
  }

  /**
   * Among several values, an unchanged one is only an input that the person has not touched. A single
   * one is what they ask for, so it is compared with the copy too.
   * @param {Reading} reading
   * @param {Fields} changes
   */
  async #patch({ key, read: { fields } }, changes) {
    const patch = patchOf(fields, changes);
    const [path, ...others] = pathsOf(changes);
    if (Object.keys(patch).length > 0 || !path || others.length > 0) return patch;
    // The record has no other value, so this may be all fields of an untouched form.
    if (!this.#hasSaved && isSame(pathsOf(fields), [path])) return patch;
    const current = (await (await this.#session.writableStore()).get("maps", key))?.fields;
    const valueIn = (/** @type {unknown} */ object) => path.reduce(memberOf, object);
    return !current || isSame(valueIn(current), valueIn(fields))
      ? patch
      : patchOf(current, changes);
  }

  /** @template {object} R @param {Form<R>} form @param {unknown} changes @returns {FormSave} @internal */
  static prepare(form, changes) {
    return {
      form: /** @type {Form<any>} */ (form),
      changes: /** @type {Fields} */ (snapshot(fieldsOf(changes))),
    };
  }

  /** Stores saves and other edits together. @param {Session} session @param {(FormSave | RecordEdit)[]} steps @param {number} [delayMs] @internal */
  static saveAll(session, steps, delayMs) {
    const forms = steps.flatMap((step) => ("form" in step ? [step.form] : []));
    const saving = Promise.allSettled(forms.map((form) => form.#lastSave)).then(async () => {
      /** @type {Map<Form<object>, Reading>} */
      const readings = new Map();
      /** @type {RecordEdit[]} */
      const edits = [];
      for (const step of steps) {
        if (!("form" in step)) {
          edits.push(step);
          continue;
        }
        const reading = readings.get(step.form) ?? step.form.#reading;
        const patch = await step.form.#patch(reading, step.changes);
        if (Object.keys(patch).length === 0) continue;
        const { key, database, read } = reading;
        readings.set(step.form, {
          key,
          database,
          read: { ...read, fields: mergeMembers(read.fields, patch) },
        });
        edits.push({ edit: { collection: "maps", key, op: "patch", patch }, read, database });
      }
      await session.write(edits, { delayMs });
      for (const [form, reading] of readings) {
        form.#reading = reading;
        form.#hasSaved = true;
      }
    });
    for (const form of forms) form.#lastSave = saving;
    return saving;
  }
}

/** @typedef {{ form: Form<object>, changes: Fields }} FormSave */
