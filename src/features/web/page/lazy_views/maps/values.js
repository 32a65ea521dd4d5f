// The values of maps as people read and type them.
import { formatJson, readJson, writeJson } from "../../../../../../clients/javascript/src/util.js";
import { texts } from "../../texts/maps.js";

/** @param {any} value */
const isObject = (value) => typeof value === "object" && value !== null && !Array.isArray(value);
/** @param {any} value @param {string} name */
const hasOnly = (value, name) => isObject(value) && Object.keys(value).length === 1 && Object.hasOwn(value, name);
/** Unlike `object[name]`, it finds nothing for a name such as `constructor`. @param {any} object @param {string} name */
export const memberOf = (object, name) => (isObject(object) && Object.hasOwn(object, name) ? object[name] : undefined);

/** Returns a copy of `object` with a value at a path. @param {unknown} object @param {string[]} path @param {unknown} value @returns {any} */
export function withValue(object, [name, ...rest], value) {
  if (name === undefined) return value;
  return { ...(isObject(object) ? Object(object) : {}), [name]: withValue(memberOf(object, name), rest, value) };
}

/**
 * Returns the merge patch that makes the object `after` of `before`. It names only what differs.
 * @param {object} before @param {object} after @returns {Record<string, any>}
 */
export function difference(before, after) {
  const changes = Object.keys({ ...before, ...after }).map((name) => [
    name,
    changeOf(memberOf(before, name), memberOf(after, name)),
  ]);
  return Object.fromEntries(changes.filter(([, change]) => change !== undefined));
}

/** Returns the patch of one value, or undefined if it is unchanged. @param {any} before @param {any} after */
function changeOf(before, after) {
  if (after === undefined) return before === undefined ? undefined : null;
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

/**
 * Applies the change from `before` to `typed` to the value `stored`. Where somebody else has changed the same member, the
 * typed value wins, and `replaced` has the other one.
 * @param {any} before @param {any} typed @param {any} stored @param {string[]} path
 * @returns {{ value: any, replaced: { path: string[], value: unknown }[] }}
 */
export function mergeValues(before, typed, stored, path = []) {
  if (changeOf(before, typed) === undefined) return { value: stored, replaced: [] };
  if (![before, typed, stored].every(isObject)) {
    const isKnown = [before, typed].some((value) => changeOf(value, stored) === undefined);
    return { value: typed, replaced: isKnown ? [] : [{ path, value: stored }] };
  }
  const members = Object.keys({ ...stored, ...before, ...typed }).map((name) => ({
    name,
    ...mergeValues(memberOf(before, name), memberOf(typed, name), memberOf(stored, name), [...path, name]),
  }));
  return {
    value: Object.fromEntries(members.flatMap(({ name, value }) => (value === undefined ? [] : [[name, value]]))),
    replaced: members.flatMap(({ replaced }) => replaced),
  };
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
 * Returns the types that a typed text may have: those of the schema, or else that of the value which it changes. With none,
 * the text decides.
 * @param {any} property The schema of the field. @param {unknown} [before]
 * @returns {string[]}
 */
export function typesOf(property, before) {
  const allowed = [...new Set([property?.type ?? property?.enum?.map(typeOf) ?? []].flat())];
  if (allowed.length === 0) return before === undefined || before === null ? [] : [typeOf(before)];
  const staysText = typeof before === "string" && allowed.includes("string") && !property.enum;
  return staysText ? allowed.filter((type) => type === "string" || type === "null") : allowed;
}

/**
 * Writes a value as people read it: a text stands in quotation marks only if it would otherwise be read as something else.
 * @param {any} value @param {string[]} [types]
 */
export function write(value, types = []) {
  if (typeof value !== "string") return formatJson(value, 2);
  const parsed = parse(value, types);
  return parsed.value === value && !parsed.problem ? value : formatJson(value);
}

/**
 * Reads a typed text as one of `types`. An empty field has no value, unless it is a text. With a `problem`, the value is the text.
 * @param {string} text @param {string[]} types
 * @returns {{ value: unknown, problem?: string }}
 */
export function parse(text, types) {
  const allows = (/** @type {string} */ type) => types.length === 0 || types.includes(type);
  const value = tryJson(text);
  const type = typeOf(value);
  const isAllowed = value !== undefined && (allows(type) || (type === "number" && allows("integer")));
  if (allows("string")) {
    // The number 1.1 is not what a person has typed as 1.10. Quotation marks are needed only where another type is possible.
    const isExact = value instanceof Object || formatJson(value) === text;
    const isOnlyText = types.length > 0 && types.every((type) => type === "string" || type === "null");
    return { value: isAllowed && isExact && (!isOnlyText || value === null) ? value : text };
  }
  if (text.trim() === "") return { value: undefined };
  if (isAllowed || value === null) return { value };
  return { value: text, problem: Object(texts.needs)[types.find((type) => type !== "null") ?? ""] ?? texts.needs.other };
}

/** Returns undefined unless the text is JSON that can be written again, unlike 1e999. @param {string} text @returns {unknown} */
export function tryJson(text) {
  try {
    const value = readJson(text);
    writeJson(value);
    return value;
  } catch {
    return undefined;
  }
}

/** Returns the type of a value, as JSON Schema names it. @param {unknown} value */
export function typeOf(value) {
  if (value === null) return "null";
  if (Array.isArray(value)) return "array";
  return typeof value === "bigint" ? "number" : typeof value;
}
