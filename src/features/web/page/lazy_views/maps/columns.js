// The columns of the table: the fields of the schemas, then the other fields of the records.
import { valueAt } from "../../../../../../clients/javascript/src/client.js";
import { formatJson } from "../../../../../../clients/javascript/src/util.js";
import { filesOf, nameOf } from "./files.js";
import { fieldsOf, propertyOf } from "./schemas.js";
import { memberOf, typeOf, write } from "./values.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").MapEntry & { errors?: import("./violations.js").Violation[],
 *   pending?: import("../../../../../../clients/javascript/src/client.js").PendingStatus }} MapEntry */
/** @typedef {{ id: string, title: string, chars: number, isNumber?: boolean }} Column */

/** The ids of the two columns that are no fields. */
export const KEY = "";
export const UPDATED = "@updated";
const MAX_COLUMNS = 40;
const MAX_FOLDERS = 12;
const MAX_CELL_CHARS = 200;
/** This many records of each page decide the columns. */
const SAMPLE_SIZE = 500;

/** @param {MapEntry} record @param {string} column */
export function cellValue({ key, fields, updated_at }, column) {
  if (column === KEY) return key;
  if (column === UPDATED) return Date.parse(updated_at);
  return memberOf(fields, column) ?? valueAt(fields, column);
}

/** Writes a value in one line. @param {unknown} value @returns {string} */
export function cellText(value) {
  if (value === undefined) return "";
  const inner = (/** @type {unknown} */ part) => (typeof part === "string" ? part : formatJson(part));
  if (value === null || typeof value !== "object") return inner(value).slice(0, MAX_CELL_CHARS);
  const files = filesOf(value);
  if (files.length) return files.map(nameOf).join(", ").slice(0, MAX_CELL_CHARS);
  const entries = Object.entries(value).slice(0, MAX_CELL_CHARS);
  const parts = entries.map(([name, part]) => (Array.isArray(value) ? inner(part) : `${name}: ${inner(part)}`));
  return (parts.join(", ") || write(value)).slice(0, MAX_CELL_CHARS);
}

/** The fields and folders of the records under a prefix. It only grows, so a filter or a change removes no column. */
export class Sample {
  /** @type {Map<string, { chars: number, types: Set<string> }>} */
  fields = new Map();
  /** The longer prefixes, up to the next slash. @type {Set<string>} */
  folders = new Set();
  keyChars = 0;

  /** @param {string} prefix */
  constructor(prefix) {
    /** The table leaves out this part of each key. */
    this.folder = prefix.slice(0, prefix.lastIndexOf("/") + 1);
  }

  /** @param {MapEntry[]} records */
  add(records) {
    for (const { key, fields } of records.slice(0, SAMPLE_SIZE)) {
      this.keyChars = Math.max(this.keyChars, key.length - this.folder.length);
      const end = key.indexOf("/", this.folder.length) + 1;
      if (end && this.folders.size < MAX_FOLDERS) this.folders.add(key.slice(0, end));
      for (const [name, value] of Object.entries(fields)) {
        if (!this.fields.has(name) && this.fields.size >= MAX_COLUMNS) continue;
        const { chars = 0, types = new Set() } = this.fields.get(name) ?? {};
        this.fields.set(name, { chars: Math.max(chars, cellText(value).length), types: types.add(typeOf(value)) });
      }
    }
  }

  /** @param {import("./schemas.js").StoredSchema[]} schemas @returns {Column[]} */
  columns(schemas) {
    const indexed = schemas.flatMap(({ indexes }) => indexes.map(({ field }) => field));
    const ids = [...new Set([...fieldsOf(schemas), ...indexed, ...this.fields.keys()])].filter(
      (id) => id !== KEY && id !== UPDATED,
    );
    return ids.slice(0, MAX_COLUMNS).map((id) => {
      const { chars = 0, types = [] } = this.fields.get(id) ?? {};
      const type = propertyOf(schemas, id.split(".")).type ?? [...types].join();
      return { id, title: id, chars, isNumber: type === "number" || type === "integer" };
    });
  }

  /** Returns a schema that these records match. */
  draftSchema() {
    const properties = [...this.fields].map(([name, { types }]) => [name, { type: types.size > 1 ? [...types] : [...types][0] }]);
    return { type: "object", required: [], "x-indexes": [], properties: Object.fromEntries(properties) };
  }
}
