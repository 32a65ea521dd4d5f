// The prefix, the filter and the order of the table. They are in the address, for reloads and for links.
import { useLayoutEffect, useState } from "../../vendor/hooks.js";
import { propertyOf } from "./schemas.js";
import { parse } from "./values.js";

/** @typedef {ReturnType<typeof readAddress>} Query */

/** @type {Record<string, string>} */
const OPERATORS = { "=": "eq", "==": "eq", "!=": "ne", "<": "lt", "<=": "lte", ">": "gt", ">=": "gte" };
const QUOTED = String.raw`"(?:[^"\\]|\\.)*"|'[^']*'`;
const FIELD = String.raw`${QUOTED}|[^\s,=!<>"']+`;
const OPERATOR = "[=!<>]=|[=<>]";
const SEPARATOR = String.raw`\s+and\s+|\s*&&\s*|[\s,]+`;
/** A value may contain spaces, so it ends where the next comparison begins. */
const COMPARISON = new RegExp(
  String.raw`(${FIELD})\s*(${OPERATOR})\s*(${QUOTED}|[^=<>"|]+?)(?:$|(?:${SEPARATOR})(?=(?:${FIELD})\s*(?:${OPERATOR})))`,
  "giy",
);

function readAddress() {
  const parameters = new URLSearchParams(location.hash.replace(/^[^?]*/, ""));
  const [prefix, filter, order] = ["prefix", "filter", "order"].map((name) => parameters.get(name) ?? "");
  return { prefix, filter, order, descending: parameters.has("descending"), invalid: parameters.has("invalid") };
}

/** A link without a query, such as one to a map, leaves the table as it is. @returns {[Query, (change: Partial<Query>) => void]} */
export function useQuery() {
  const [query, setQuery] = useState(readAddress);
  const update = (/** @type {Partial<Query>} */ change) => setQuery((old) => ({ ...old, ...change }));
  useLayoutEffect(() => {
    const follow = () => update(location.hash.includes("?") ? readAddress() : {});
    addEventListener("hashchange", follow);
    return () => removeEventListener("hashchange", follow);
  }, []);
  useLayoutEffect(() => {
    const [route] = location.hash.split("?");
    const search = String(
      new URLSearchParams(Object.entries(query).flatMap(([name, value]) => (value ? [[name, String(value)]] : []))),
    );
    if (route.startsWith("#/maps")) history.replaceState(null, "", search ? `${route}?${search}` : route);
  }, [query]);
  return [query, update];
}

/**
 * Returns the `where` of a text such as `status=open hours>2`, or undefined if the text is no filter.
 * @param {string} text @param {import("./schemas.js").StoredSchema[]} schemas
 */
export function parseFilter(text, schemas) {
  const read = (/** @type {string} */ word, /** @type {object} */ property) =>
    /^'.*'$/.test(word) ? word.slice(1, -1) : parse(word, property);
  /** @type {Record<string, Record<string, unknown>>} */
  const where = Object.create(null);
  let length = 0;
  for (const [comparison, name, sign, word] of text.trim().matchAll(COMPARISON)) {
    const field = String(read(name, { type: "string" }));
    // A dot leads into an object, so a name such as `No.` would silently match nothing.
    if (field.split(".").includes("")) return undefined;
    const value = read(word, propertyOf(schemas, field.split(".")));
    if (value instanceof Object || where[field]?.[OPERATORS[sign]] !== undefined) return undefined;
    where[field] = { ...where[field], [OPERATORS[sign]]: value };
    length += comparison.length;
  }
  return length === text.trim().length ? where : undefined;
}
