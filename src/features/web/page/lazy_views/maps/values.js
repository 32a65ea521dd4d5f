// The values of maps as people read and type them.
import { formatJson, readJson } from "../../../../../../clients/javascript/src/util.js";

/** @param {any} value */
const isObject = (value) => typeof value === "object" && value !== null && !Array.isArray(value);
/** @param {any} value @param {string} name */
const hasOnly = (value, name) => isObject(value) && Object.keys(value).length === 1 && Object.hasOwn(value, name);
/** @param {object} object @param {string} name */
const member = (object, name) => Object.getOwnPropertyDescriptor(object, name)?.value;

/**
 * Returns the merge patch that makes the object `after` of `before`. It names only what differs.
 * @param {object} before @param {object} after @returns {Record<string, any>}
 */
export function difference(before, after) {
  const changes = Object.keys({ ...before, ...after }).map((name) => [name, changeOf(member(before, name), member(after, name))]);
  return Object.fromEntries(changes.filter(([, change]) => change !== undefined));
}

/** Returns the patch of one value, or undefined if it is unchanged. @param {any} before @param {any} after */
function changeOf(before, after) {
  if (after === undefined) return null;
  if (before !== undefined && formatJson(before) === formatJson(after)) return undefined;
  // A plain null would remove the value.
  if (after === null) return { $replace: null };
  const isBytes = hasOnly(after, "$base64") && (!isObject(before) || hasOnly(before, "$base64"));
  if (!isObject(after) || isBytes) return after;
  const patch = difference(isObject(before) ? before : {}, after);
  // These names have a meaning for a node if they stand alone.
  if (hasOnly(patch, "$replace") || hasOnly(patch, "$base64") || hasOnly(before, "$base64")) return { $replace: after };
  return isObject(before) && Object.keys(patch).length === 0 ? undefined : patch;
}

/** Returns the path and the text of each value in a merge patch. @param {any} patch @param {string[]} path @returns {string[][]} */
export function patchRows(patch, path = []) {
  if (hasOnly(patch, "$replace")) return [[formatPath(path), write(patch.$replace)]];
  if (!isObject(patch) || (path.length > 0 && Object.keys(patch).length === 0))
    return [[formatPath(path), patch === null ? "–" : write(patch)]];
  return Object.entries(patch).flatMap(([name, change]) => patchRows(change, [...path, name]));
}

/** @param {string[]} path */
export function formatPath(path) {
  return path.join(" › ");
}

/**
 * Writes a value as people read it: a text stands in quotation marks only if it would otherwise be read as JSON.
 * @param {any} value @param {any} [property] The schema of the field.
 */
export function write(value, property) {
  return typeof value === "string" && parse(value, property) === value ? value : formatJson(value, 2);
}

/** Reads JSON or a text. If the schema of the field asks for a text, 5003 is one. @param {string} text @param {any} [property] */
export function parse(text, property) {
  const types = [property?.type ?? property?.enum?.map(typeOf)].flat();
  try {
    const value = readJson(text);
    const isText = types.filter((type) => type !== "null").every((type) => type === "string");
    return isText && typeof value !== "string" && value !== null ? text : value;
  } catch {
    return text;
  }
}

/** Returns the type of a value, as JSON Schema names it. @param {unknown} value */
export function typeOf(value) {
  if (value === null) return "null";
  if (Array.isArray(value)) return "array";
  return typeof value === "bigint" ? "number" : typeof value;
}
