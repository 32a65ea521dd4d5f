// Reads the text of a filter. Each comparison has the grammar of `--where` (`src/cli/data/filter.rs`).
//
// A space separates comparisons, so a text with spaces needs quotation marks. Otherwise `status=open tags has red` would
// be one comparison, which silently matches nothing.
import { readJson } from "../../../../../../clients/javascript/src/util.js";
import { texts } from "../../texts/maps.js";
import { propertyOf } from "./schemas.js";
import { tryJson, typesOf } from "./values.js";

/** @type {Record<string, string>} */
const OPERATORS = { "=": "eq", "==": "eq", "!=": "ne", "<>": "ne", "<": "lt", "<=": "lte", ">": "gt", ">=": "gte" };
const QUOTED = String.raw`"(?:[^"\\]|\\.)*"|'[^']*'`;
const FIELD = String.raw`${QUOTED}|(?![,;&|])[^\s=<>!~^*'"(]+`;
const ITEM = String.raw`${QUOTED}|[^\s,]+`;
const LIST = String.raw`(?:${ITEM})(?:\s*,\s*(?:${ITEM}))*`;
const COMPARISON = new RegExp(
  `(?<name>${FIELD})(?:` +
    String.raw`\s+in\s+(?:[(\[]\s*(?<enclosed>${LIST})\s*[)\]]|(?<list>${LIST}))|` +
    String.raw`(?:\s+contains\s|\s*(?<sign><>|[=!<>]=|[=<>]))\s*(?<word>${QUOTED}|\S+)` +
    String.raw`)(?:\s+|$)`,
  "giy",
);
const IS_QUOTED = new RegExp(`^(?:${QUOTED})$`);
/** A word like this may be the syntax of another language, such as `a=x*`, `a=>1` or `a=1, b=2`. */
const UNCLEAR_WORD = /^['"`“‘~!([{]|[=<>|*]|[,;]$/;

class FilterError extends Error {}

/**
 * Returns the `where` of a text such as `status=open tags contains red`, or says why the text is no filter.
 * @param {string} text @param {import("./schemas.js").StoredSchema[]} schemas
 * @returns {{ where?: object, problem?: string }}
 */
export function parseFilter(text, schemas) {
  try {
    return { where: readComparisons(text.trim(), schemas) };
  } catch (error) {
    return { problem: `${error instanceof FilterError ? error.message : ""} ${texts.filterHelp}`.trim() };
  }
}

/** @param {string} text @param {import("./schemas.js").StoredSchema[]} schemas */
function readComparisons(text, schemas) {
  /** @type {Record<string, Record<string, unknown>>} */
  const where = Object.create(null);
  let end = 0;
  for (const match of text.matchAll(COMPARISON)) {
    const { name, enclosed, list = enclosed, sign, word } = match.groups ?? {};
    const field = IS_QUOTED.test(name) ? unquote(name) : name;
    const path = field.split(".");
    if (path.includes("")) throw new FilterError(texts.filterDot(name));

    const operator = list ? "in" : (OPERATORS[sign] ?? "contains");
    if (where[field]?.[operator] !== undefined) throw new FilterError(texts.filterTwice(name));

    const property = propertyOf(schemas, path);
    const read = (/** @type {string} */ word) => readWord(word, operator === "contains" ? property.items : property);
    where[field] = { ...where[field], [operator]: list ? list.match(new RegExp(ITEM, "g"))?.map(read) : read(word) };
    end += match[0].length;
  }
  if (end < text.length) throw new FilterError(texts.filterUnclear(text.slice(end)));
  return where;
}

/** @param {string} word @returns {string} */
const unquote = (word) => (word.startsWith("'") ? word.slice(1, -1) : readJson(word));

/** @param {string} word @param {any} property The schema of the value. If it asks for a text, 5003 is one. */
function readWord(word, property) {
  if (IS_QUOTED.test(word)) return unquote(word);
  if (UNCLEAR_WORD.test(word)) throw new FilterError(texts.filterUnclear(word));
  const value = tryJson(word);
  const isText =
    value !== null &&
    typesOf(property)
      .filter((type) => type !== "null")
      .join() === "string";
  return value === undefined || isText ? word : value;
}
