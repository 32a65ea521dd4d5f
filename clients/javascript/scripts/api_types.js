// Generates the types of the HTTP API from the description that a node serves.
import { writeFile } from "node:fs/promises";
import { compile } from "json-schema-to-typescript";
import { Cluster } from "../tests/cluster.js";

export const API_TYPES = new URL("../src/api.ts", import.meta.url);

/** These integers can be too large for a `number`. The client then reads them as `bigint`. */
const LARGE_INTEGERS = {
  AddBody: ["by"],
  Counter: ["value"],
  EditBody: ["by"],
  Number: ["value"],
  Tally: ["value", "counted"],
  TallyBody: ["value"],
  WriteBody: ["by"],
};

/** Returns the text of `src/api.ts`. */
export async function generate() {
  const cluster = await Cluster.start(1);
  const description = await fetch(`${cluster.nodes[0].url}/openapi.json`)
    .then((response) => response.text())
    .finally(() => cluster.close());
  const { schemas } = JSON.parse(description, simplify).components;
  for (const [name, properties] of Object.entries(LARGE_INTEGERS))
    for (const property of properties)
      schemas[name].properties[property].tsType = "number | bigint";
  return compile(
    { properties: schemas, required: Object.keys(schemas), $defs: schemas },
    "Schemas",
    {
      bannerComment:
        "// The types of the HTTP API. `npm run generate` writes them from /openapi.json.",
      additionalProperties: false,
      ignoreMinAndMaxItems: true,
      style: { printWidth: 100 },
    },
  );
}

/**
 * Corrects two defaults of the generator: it copies a schema for each reference with a description,
 * and it takes a schema without a type for an object.
 * @param {string} _name
 * @param {{ $ref?: string, description?: unknown } | null} value
 */
function simplify(_name, value) {
  if (value?.$ref) return { description: value.description, tsType: value.$ref.split("/").at(-1) };
  if (typeof value?.description !== "string") return value;
  const hasType = ["type", "enum", "oneOf", "anyOf", "allOf"].some((keyword) => keyword in value);
  return hasType ? value : { ...value, tsType: "unknown" };
}

if (process.argv[1] === import.meta.filename) await writeFile(API_TYPES, await generate());
