// The indexes of one collection: declares them, builds them, and finds rows with them.
//
// An index only narrows the rows that a query reads, and the query still checks each of them. The
// transaction that reads also checks that the index is complete. So an index changes no result.

import { prefixRange, rangeOf } from "../database.js";
import { readIndexes, rowWriter, termOf } from "../rows.js";
import { report } from "./live.js";
import { compareValues } from "./where.js";

/** @import { Index } from "../rows.js" */
/** @import { Tables } from "../database.js" */
/** @import { Session } from "./session.js" */
/** @import { Condition } from "./where.js" */

const MAX_INDEXES = 16;
/** Edits and reads wait for at most this many rows of a build. */
const BUILD_STEP_ROWS = 500;
/** A declaration is stored again after this time, because `rowWriter` drops old ones. */
const RENEW_AFTER_MS = 86_400_000;

export class Indexes {
  #session;
  #prefix;
  /** @type {string[]} */
  #paths = [];
  /** Builds run one after the other. */
  #builds = Promise.resolve();

  /** @param {Session} session @param {string} prefix */
  constructor(session, prefix) {
    this.#session = session;
    this.#prefix = prefix;
    // The database may be that of another user now.
    session.observers.add((changes) => changes || this.#buildInBackground());
  }

  /** @param {readonly string[]} paths */
  declare(paths) {
    const isField = (/** @type {unknown} */ path) =>
      typeof path === "string" && !/^(_id|_conflicts|_state|_refusal)(\.|$)/.test(path);
    if (!Array.isArray(paths) || !paths.every(isField))
      throw new TypeError('indexes must be a list of stored fields, such as ["status"]');
    const all = [...new Set([...this.#paths, ...paths])];
    if (all.length > MAX_INDEXES)
      throw new RangeError(`a collection can have at most ${MAX_INDEXES} indexes`);
    if (all.length === this.#paths.length) return;
    this.#paths = all;
    this.#buildInBackground();
  }

  /** Resolves when all declared indexes are complete. */
  build() {
    const run = () => this.#build();
    this.#builds = this.#builds.then(run, run);
    return this.#builds;
  }

  /** Returns the path of the index that serves a filter, if any. @param {Condition[]} conditions */
  pathFor(conditions) {
    const first = (/** @type {string[]} */ ...operators) =>
      this.#paths.find((ours) =>
        conditions.some(({ path, operator }) => path === ours && operators.includes(operator)),
      );
    return first("eq") ?? first("in") ?? first("lt", "lte", "gt", "gte");
  }

  /**
   * Returns all stored rows that can match, and maybe more. Some may occur twice.
   * @param {Tables} tables
   * @param {Condition[]} conditions
   * @param {Promise<{ key: string }[]>} waiting These edits can make other rows match.
   */
  async candidates({ entities, meta }, conditions, waiting) {
    const [indexes, edits] = await Promise.all([readIndexes(meta), waiting]);
    const index = this.#find(indexes, this.pathFor(conditions));
    if (!isCurrent(index)) this.#buildInBackground();
    if (!index || !isComplete(index)) return entities.list(prefixRange("maps", this.#prefix));
    const edited = [...new Set(edits.map(({ key }) => key))];
    const rows = await Promise.all([
      ...termRanges(index, conditions).map((range) => entities.list({ ...range, index: "terms" })),
      ...edited.map((key) => entities.get(["maps", key])),
    ]);
    return rows.flat().filter((row) => row !== undefined);
  }

  /** @param {Index[]} indexes @param {string} [path] */
  #find(indexes, path) {
    return indexes.find((index) => index.prefix === this.#prefix && index.path === path);
  }

  #buildInBackground() {
    const { ready } = this.#session;
    this.build().catch((error) => {
      if (ready === this.#session.ready && !this.#session.isStopped) report(error);
    });
  }

  async #build() {
    while (this.#paths.length) {
      const { database } = await this.#session.ready;
      if (this.#session.isStopped || !this.#session.database) return;
      const indexes = await database.read(["meta"], ({ meta }) => readIndexes(meta));
      if (this.#paths.every((path) => isCurrent(this.#find(indexes, path)))) return;
      await database.write(["entities", "meta"], (tables) => this.#buildStep(tables), "relaxed");
    }
  }

  /** Stores the declarations, and adds the terms to the next rows. @param {Tables} tables */
  async #buildStep(tables) {
    const prefix = this.#prefix;
    const indexes = await readIndexes(tables.meta);
    const declaredMs = Date.now();
    for (const path of this.#paths) {
      const index = this.#find(indexes, path);
      if (index) index.declaredMs = declaredMs;
      else indexes.push({ prefix, path, declaredMs, cursor: prefix });
    }
    // One pass serves all new indexes of the prefix, also those of other tabs.
    const incomplete = indexes.filter((index) => index.prefix === prefix && !isComplete(index));
    const [cursor] = incomplete.map((index) => index.cursor).sort();
    const range = { ...prefixRange("maps", prefix), from: ["maps", cursor ?? prefix] };
    const rows = incomplete.length ? await tables.entities.list(range, BUILD_STEP_ROWS + 1) : [];
    for (const index of incomplete) index.cursor = rows[BUILD_STEP_ROWS]?.key;
    tables.meta.put(indexes, "indexes");
    rows.slice(0, BUILD_STEP_ROWS).forEach(await rowWriter(tables));
  }
}

/** @param {Index} index */
const isComplete = (index) => index.cursor === undefined;

/** @param {Index} [index] */
const isCurrent = (index) =>
  index && isComplete(index) && Date.now() - index.declaredMs < RENEW_AFTER_MS;

/**
 * Both bounds are included, because values can share a term.
 * @param {Index} index
 * @param {Condition[]} conditions
 */
function termRanges(index, conditions) {
  const bound = (/** @type {string[]} */ ...operators) =>
    conditions.find(({ path, operator }) => path === index.path && operators.includes(operator));
  const listed = bound("eq") ?? bound("in");
  if (listed) return [listed.value].flat().map((value) => rangeOf(...termOf(index, value)));
  const min = bound("gt", "gte");
  let max = bound("lt", "lte");
  // Nothing matches such bounds, and the storage would refuse them.
  if (min && max && compareValues(min.value, max.value) > 0) max = min;
  const wholeType = termOf(index, (min ?? max)?.value).slice(0, -1);
  return [
    {
      from: min ? termOf(index, min.value) : wholeType,
      to: rangeOf(...(max ? termOf(index, max.value) : wholeType)).to,
    },
  ];
}
