// The reference model of one key that one person edits. It shares no code with the client.

/** @typedef {<T>(choices: T[]) => T} Choose */

/** Maps and contacts have more cases, so they get more histories. */
export const COLLECTIONS = ["maps", "contacts", "kv", "sets", "counters", "maps", "contacts"];

/** Returns a function that chooses at random, by a linear congruential generator. @param {number} seed @returns {Choose} */
export function seededChoice(seed) {
  let state = Math.imul(seed + 1, 0x9e3779b1);
  return (choices) => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return choices[Math.floor((state / 2 ** 32) * choices.length)];
  };
}

/** A merge patch (RFC 7396) with `$replace`. @param {any} target @param {any} patch @returns {any} */
function patched(target, patch) {
  if (patch?.constructor !== Object) return patch;
  if ("$replace" in patch) return patch.$replace;
  const result = target?.constructor === Object ? { ...target } : {};
  for (const name in patch) {
    if (patch[name] === null) delete result[name];
    else result[name] = patched(result[name], patch[name]);
  }
  return result;
}

/** @param {object} object */
const unlessEmpty = (object) => (Object.keys(object).length ? object : undefined);
/** @param {string[]} names */
const flags = (names) => Object.fromEntries(names.map((name) => [name, true]));

/** Returns what a node or a copy shows, in the shape of the model. @param {string} collection @param {any} read */
export function plainValue(collection, read) {
  if (collection === "counters") return read?.value || undefined;
  if (!read) return undefined;
  if (collection === "kv") return read.text;
  if (collection === "maps") return read.fields;
  if (collection === "sets") return unlessEmpty(flags(read.members ?? read.items));
  const phones = read.phones.map((/** @type {any} */ { id, number, label }) => [id, { number, label: label ?? null }]);
  return patched({}, { name: read.name, note: read.note, phones: Object.fromEntries(phones), groups: flags(read.groups) });
}

export class Dictionary {
  /** @type {any} */
  value;

  /** @param {string} collection */
  constructor(collection) {
    this.collection = collection;
  }

  /** @param {any} edit */
  apply({ by, contact, fields, patch, text }) {
    const [member] = patch?.add ?? patch?.remove ?? [];
    if (member) this.value = unlessEmpty(patched(this.value, { [member]: "add" in patch || null }));
    else if (by) this.value = (this.value ?? 0) + by || undefined;
    else if (contact) this.value = { ...contact, phones: {}, groups: {} };
    else if (patch) this.value = unlessEmpty(patched(this.value, patch));
    else this.value = fields ?? text;
  }

  /** Values repeat, so that some edits change nothing. @param {Choose} choose @returns {object} */
  randomEdit(choose) {
    const text = choose(["one", "two", "three", "four"]);
    switch (this.collection) {
      case "counters":
        return { op: "increment", by: choose([1, -1]) * choose([1, 10, 100]) };
      case "kv":
        return choose([{ op: "put", text }, { op: "put", text }, { op: "delete" }]);
      case "sets":
        return { op: "patch", patch: { [choose(["add", "remove"])]: [choose(["a", "b"])] } };
      case "maps": {
        /** @type {(depth: number) => object} */
        const patch = (depth) => {
          const leaf = choose([text, text, null, null, [text], { $replace: choose([null, { a: text, b: { a: 1 } }]) }]);
          return { [choose(["a", "b"])]: depth ? patch(depth - 1) : leaf };
        };
        const patches = [0, 0, 1, 1, 1, 2].map((depth) => ({ op: "patch", patch: patch(depth) }));
        return choose([...patches, { op: "delete" }, { op: "put", fields: { a: { a: text, b: text } } }]);
      }
      default: {
        if (!this.value) return { op: "create", contact: choose([{ name: text }, { name: text, note: text }]) };
        const number = { number: choose(["+1 555 0100", "+1 555 0101"]) };
        const phones = { p: this.value.phones.p ? choose([number, { label: text }, null]) : number };
        const groups = { crew: choose([true, null]) };
        const patches = [{ name: text }, { note: text }, { note: null }, { phones }, { phones }, { groups }];
        return choose([...patches.map((patch) => ({ op: "patch", patch })), { op: "delete" }]);
      }
    }
  }
}
