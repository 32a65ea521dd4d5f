// The description of a file in its record, and the keys of the file's parts.

import { GrapevineError } from "../../../error.js";
import { LONE_SURROGATE, MAX_KEY_BYTES, uuid } from "../../../util.js";
import { isObject } from "../../merge_patch.js";
import { Sha256 } from "./sha256.js";

/** @import { Attachment } from "../../../types.js" */

export const PART_BYTES = 262_144;
export const UUID = "[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}";
const FILE_SUFFIX = new RegExp(`/~files/${UUID}$`);
export const BINARY_TYPE = "application/octet-stream";

/** @param {string} file @param {number} index */
export const partKey = (file, index) => `${file}/${String(index).padStart(6, "0")}`;

/** @param {string} key */
export const isPartKey = (key) => FILE_SUFFIX.test(/^(.*)\/\d{6}$/s.exec(key)?.[1] ?? "");

/** @param {number} size Of the file. @param {number} index */
export const partSize = (size, index) => Math.min(PART_BYTES, size - index * PART_BYTES);

/** @param {number} size */
export const partIndexes = (size) => [...Array(Math.ceil(size / PART_BYTES)).keys()];

/** @param {string} file */
export const recordKey = (file) => file.replace(FILE_SUFFIX, "");

/** The name of a file in the field of its record. @param {Attachment} attachment */
export const memberName = ({ file }) => file.slice(file.lastIndexOf("/") + 1);

/**
 * Identifies a file on the device. With the size and the hash in it, a false description of the
 * same key cannot replace or damage the real file.
 * @param {Attachment} attachment
 */
export const cacheId = ({ file, size, sha256 }) => `${file} ${size} ${sha256}`;

/** @param {string} file */
const isValidKey = (file) =>
  FILE_SUFFIX.test(file) &&
  !LONE_SURROGATE.test(file) &&
  new TextEncoder().encode(partKey(file, 0)).length <= MAX_KEY_BYTES;

/**
 * Returns nothing unless `value` describes a file. Other users can store anything in a record.
 * @param {unknown} value
 * @returns {Attachment | undefined}
 */
export function parseAttachment(value) {
  if (!isObject(value)) return undefined;
  const { file, size, type, sha256, name } = value;
  if (typeof file !== "string" || !isValidKey(file)) return undefined;
  if (typeof size !== "number" || !Number.isSafeInteger(size) || size < 0) return undefined;
  if (typeof sha256 !== "string" || !/^[0-9a-f]{64}$/.test(sha256)) return undefined;
  return {
    file,
    size,
    type: typeof type === "string" ? type : BINARY_TYPE,
    sha256,
    ...(typeof name === "string" && { name }),
  };
}

/**
 * Returns the files in a field of a record, by id. It leaves out values that describe no file.
 * @param {unknown} field
 */
export function attachmentsOf(field) {
  if (!isObject(field)) return [];
  const ids = Object.keys(field).sort();
  return ids.flatMap((id) => parseAttachment(field[id]) ?? []);
}

/** @param {Blob | Uint8Array} content */
export const sizeOf = (content) => (content instanceof Uint8Array ? content.length : content.size);

/** @param {number} size @param {number} maxFileBytes */
export function sizeError(size, maxFileBytes) {
  if (size <= maxFileBytes) return undefined;
  const message = `the file has ${size} bytes, and the option maxFileBytes allows ${maxFileBytes}`;
  return new GrapevineError(message, { kind: "too-large" });
}

/**
 * Reads a new file of the record `key`.
 * @param {string} key
 * @param {Blob | Uint8Array} content
 * @param {{ name?: string, type?: string }} options
 */
export async function splitFile(key, content, options) {
  const { name = Object(content).name, type = Object(content).type || BINARY_TYPE } = options;
  const size = sizeOf(content);
  const file = `${key}/~files/${uuid()}`;
  if (!isValidKey(file)) throw new RangeError("the key of the record is too long for a file");
  const hash = new Sha256();
  const parts = [];
  for (let offset = 0; offset < size; offset += PART_BYTES) {
    const slice = content.slice(offset, offset + PART_BYTES);
    const part = new Uint8Array(slice instanceof Uint8Array ? slice : await slice.arrayBuffer());
    hash.update(part);
    parts.push(part);
  }
  /** @type {Attachment} */
  const attachment = { file, size, type, sha256: hash.finish(), ...(name && { name }) };
  return { attachment, parts };
}
