// The stored schemas, as far as the page needs them for columns and forms. Only nodes validate.
import { grapevine, userName } from "../../data.js";
import { memberOf } from "./values.js";

/** @typedef {{ prefix: string, schema: any, indexes: { field: string, ready: boolean }[] }} StoredSchema */

/** A limited token may read none. */
export async function readSchemas() {
  /** @type {StoredSchema[]} */
  const schemas = [];
  if (!userName) for await (const schema of grapevine.pages("/v1/schemas")) schemas.push(/** @type {StoredSchema} */ (schema));
  return schemas;
}

/** Returns the schemas that apply to all keys with a prefix. @param {StoredSchema[]} schemas @param {string} prefix */
export function schemasOf(schemas, prefix) {
  const segments = prefix.split("/");
  return schemas.filter((schema) => {
    const pattern = schema.prefix.split("/");
    const matches = (/** @type {string} */ part, /** @type {number} */ index) =>
      part === "*" || (index === pattern.length - 1 ? segments[index].startsWith(part) : segments[index] === part);
    const hasDepth = pattern.at(-1) === "*" ? pattern.length === segments.length : pattern.length <= segments.length;
    return hasDepth && pattern.every(matches);
  });
}

/** Returns the names of the top-level fields, the required ones first. @param {StoredSchema[]} schemas @returns {string[]} */
export function fieldsOf(schemas) {
  return [...new Set(schemas.flatMap(({ schema }) => [...(schema.required ?? []), ...Object.keys(schema.properties ?? {})]))];
}

/** Returns the keywords of all schemas for one field. @param {StoredSchema[]} schemas @param {string[]} path */
export function propertyOf(schemas, path) {
  const child = (/** @type {any} */ parent, /** @type {string} */ name) =>
    memberOf(parent?.properties, name) ?? (/^\d+$/.test(name) ? parent?.items : undefined);
  const found = schemas.map(({ schema }) => path.reduce(child, schema));
  return Object.assign({}, ...found);
}
