// Says in the reader's language how a map breaks its schema.
import { texts } from "../../texts/maps.js";
import { propertyOf } from "./schemas.js";
import { formatPath } from "./values.js";

/** @typedef {{ path: string, reason: string }} Violation */

/** Returns the names in the JSON pointer of a violation. @param {Violation} violation */
export function pathOf({ path }) {
  return path
    .split("/")
    .slice(1)
    .map((name) => name.replaceAll("~1", "/").replaceAll("~0", "~"));
}

/**
 * Returns a sentence such as "parts › item 1 › size must be a number".
 * @param {Violation} violation @param {import("./schemas.js").StoredSchema[]} schemas
 * @param {unknown} [fields] Those of the map. They show which names are indexes, also to a token that reads no schemas.
 */
export function formatViolation(violation, schemas, fields) {
  const names = pathOf(violation).map((name, depth, path) => {
    const parent = path.slice(0, depth);
    const isList =
      propertyOf(schemas, parent).items || Array.isArray(parent.reduce((value, name) => Object(value)[name], fields));
    return isList && /^\d+$/.test(name) ? texts.item(Number(name) + 1) : name;
  });
  const reason = texts.reasons.reduce((text, [pattern, words]) => text.replace(pattern, words), violation.reason);
  return `${formatPath(names) || texts.thisMap} ${reason}`;
}
