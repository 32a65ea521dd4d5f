// Keys and rows as SQLite stores them. They keep the order and the values that IndexedDB has.

/** @import { Key } from "./interface.js" */

const SIGN_BIT = 1n << 63n;
const float = new DataView(new ArrayBuffer(8));
/** A string that begins with this character stands for a value that JSON lacks. */
const TAG = "\u0001";
const TAG_IN_JSON = '"\\u0001';

/**
 * Returns ASCII text that sorts like the key. Plain text would not do: SQLite compares UTF-8 while
 * JavaScript compares UTF-16, and some drivers cut a string at U+0000.
 *
 * A digit names the type. `!` ends a string or an array, and sorts before all else.
 * @param {unknown} key
 * @returns {string}
 */
export function encodeKey(key) {
  if (typeof key === "string") return `2${key.replace(/[^$-}]/g, escapeChar)}!`;
  if (Array.isArray(key)) return `3${key.map(encodeKey).join("")}!`;
  if (!isKey(key)) throw new TypeError("a key must be a number, a string or an array of keys");
  float.setFloat64(0, Number(key) || 0);
  const bits = float.getBigUint64(0);
  const ordered = bits & SIGN_BIT ? BigInt.asUintN(64, ~bits) : bits | SIGN_BIT;
  return `1${ordered.toString(16).padStart(16, "0")}`;
}

/** @param {string} char */
function escapeChar(char) {
  return (char < "$" ? "#" : "~") + char.charCodeAt(0).toString(16).padStart(4, "0");
}

/** @param {unknown} key @returns {boolean} */
export function isKey(key) {
  if (Array.isArray(key)) return key.every(isKey);
  return typeof key === "string" || (typeof key === "number" && !Number.isNaN(key));
}

/** @param {string} text */
export function decodeKey(text) {
  const tokens = [...(text.match(/1.{16}|2[^!]*!|./g) ?? [])];
  /** @returns {Key} */
  const next = () => {
    const token = tokens.shift() ?? "";
    if (token[0] === "1") {
      const ordered = BigInt(`0x${token.slice(1)}`);
      float.setBigUint64(0, ordered & SIGN_BIT ? ordered ^ SIGN_BIT : ~ordered);
      return float.getFloat64(0);
    }
    if (token[0] === "2")
      return token
        .slice(1, -1)
        .replace(/[#~](.{4})/g, (_, hex) => String.fromCharCode(Number.parseInt(hex, 16)));
    const parts = [];
    while (tokens.length && tokens[0] !== "!") parts.push(next());
    tokens.shift();
    return parts;
  };
  return next();
}

/** Returns a row as JSON, and all its byte arrays as one. @param {unknown} row */
export function encodeRow(row) {
  /** @type {[Uint8Array, number][]} */
  const chunks = [];
  let size = 0;
  const json = JSON.stringify(row, function (name) {
    // The second argument would be the result of `toJSON`.
    const value = this[name];
    if (typeof value === "string") return value[0] === TAG ? `${TAG}s${value}` : value;
    if (value === undefined) return `${TAG}u`;
    if (typeof value === "bigint") return `${TAG}i${value}`;
    if (Object.is(value, -0)) return `${TAG}n-0`;
    if (typeof value === "number") return Number.isFinite(value) ? value : `${TAG}n${value}`;
    if (value === null || typeof value === "boolean" || Array.isArray(value)) return value;
    const type = Object.prototype.toString.call(value);
    if (type === "[object Object]") return value;
    if (type !== "[object Uint8Array]") throw new TypeError(`a row cannot contain ${type}`);
    chunks.push([value, size]);
    size += value.length;
    return `${TAG}b${size - value.length},${size}`;
  });
  const bytes = size ? new Uint8Array(size) : null;
  for (const [chunk, offset] of chunks) bytes?.set(chunk, offset);
  return { json, bytes };
}

/** @param {{ json: string, bytes: Uint8Array | ArrayBuffer | null }} columns */
export function decodeRow({ json, bytes }) {
  const row = JSON.parse(json);
  return json.includes(TAG_IN_JSON) ? untag(row, new Uint8Array(bytes ?? [])) : row;
}

/** A reviver of `JSON.parse` would drop `undefined`. @param {any} value @param {Uint8Array} bytes */
function untag(value, bytes) {
  if (typeof value === "object" && value)
    for (const name of Object.keys(value)) value[name] = untag(value[name], bytes);
  if (typeof value !== "string" || value[0] !== TAG) return value;
  const text = value.slice(2);
  switch (value[1]) {
    case "s":
      return text;
    case "i":
      return BigInt(text);
    case "n":
      return Number(text);
    case "b":
      return bytes.slice(...text.split(",").map(Number));
    default:
      return undefined;
  }
}
