// Reads the records of a collection from the disk, and only as many rows as a query needs.
//
// An index only chooses the rows that are read, and the query still checks each of them. The same
// transaction checks that the index is complete, and applies the unsent edits. So an index
// changes no result.

import { prefixRange } from "../database.js";
import { needsRow } from "../edits.js";
import { groupBy } from "../queue.js";
import { entitiesOf } from "../reads.js";
import { hasExactTerm, isInside, valueAt } from "../rows.js";
import { Indexes } from "./indexes.js";
import { narrowingPath, narrowRoute, orderedRoute } from "./query_plan.js";
import { Selection } from "./selection.js";
import { MAX_BATCH_ROWS, walkEdits, walkIndex, walkKeys } from "./walk.js";

/** @import { MapEntry, PendingEdit, ReadValue } from "../../types.js" */
/** @import { Row as StoredRow, Tables } from "../database.js" */
/** @import { Entity } from "../reads.js" */
/** @import { Place } from "../rows.js" */
/** @import { SyncedStore } from "../synced_store.js" */
/** @import { Route } from "./query_plan.js" */
/** @import { ParsedQuery } from "./selection.js" */
/** @import { Session } from "./session.js" */

/**
 * @typedef {object} Row It never changes: a new row replaces it.
 * @property {string} key
 * @property {MapEntry & ReadValue} value
 * @property {string | undefined} database
 * @property {import("./collection.js").Stored<object>} view The record for filters and orders.
 */

/** A page that reads to the end, and drops more rows than these, is a *scan*. */
const MAX_DROPPED_ROWS = 1_000;
/** After this many scans in a row, a query is better served from memory. */
const MAX_SCANS = 2;
/** Reading a row takes about as long as this many keys. */
const KEYS_PER_ROW = 4;

export class RecordReader {
  #session;
  /** The number of scans in a row, by the shape of their query. @type {Map<string, number>} */
  #scans = new Map();

  /** @param {Session} session @param {Place} place */
  constructor(session, place) {
    this.#session = session;
    this.place = place;
    this.indexes = new Indexes(session, place);
  }

  /** False if a query needs the whole collection. @param {ParsedQuery} query */
  isSelective(query) {
    const { conditions, order, limit } = query;
    const { paths } = this.indexes;
    if (query.ids || narrowingPath(paths, conditions) !== undefined) return true;
    const canWalk = !order || paths.some((path) => path === order);
    return canWalk && limit < Infinity && (this.#scans.get(shapeOf(query)) ?? 0) < MAX_SCANS;
  }

  /** @param {string[]} keys */
  readKeys(keys) {
    const ours = keys.filter((key) => isInside(this.place, key));
    return this.#readForUser(async (store, database) =>
      (await store.read("maps", ours)).map((entity) => this.rowOf(entity, database)),
    );
  }

  /** Returns the first rows of a query, in its order. @param {ParsedQuery} query @param {number} count */
  async readFirst(query, count) {
    if (query.ids) {
      const rows = await this.readKeys(query.ids.map((id) => this.place.prefix + id));
      return new Selection(query).update([], rows).slice(0, count);
    }
    return this.#readForUser((store, database) => {
      const options = store.readOptions("maps");
      return store.database.read(["entities", "edits", "meta"], (tables) =>
        this.#walk(tables, query, count, (rows, edits) =>
          entitiesOf("maps", rows, edits, options).map((entity) => this.rowOf(entity, database)),
        ),
      );
    });
  }

  /** Reads again if the user has changed meanwhile. @param {(store: SyncedStore, database?: string) => Promise<Row[]>} read */
  async #readForUser(read) {
    for (;;) {
      const { ready } = this.#session;
      const rows = await read(await ready, this.#session.database);
      if (ready === this.#session.ready) return rows;
    }
  }

  /**
   * @param {Tables} tables
   * @param {ParsedQuery} query
   * @param {number} count
   * @param {(rows: StoredRow[], edits: PendingEdit[]) => Row[]} show
   */
  async #walk(tables, query, count, show) {
    const { entities, meta } = tables;
    const { place } = this;
    const indexes = await this.indexes.readComplete(meta);
    const narrow = narrowRoute(place.prefix, indexes, query.conditions);
    const ordered = count < Infinity ? orderedRoute(place.prefix, indexes, query) : undefined;
    const { moved, movedKeys, unsent } = await this.#readUnsent(
      tables,
      { query, count, narrow, ordered },
      show,
    );
    let rowCount = 0;
    /**
     * @param {Route} route
     * @param {number} size
     * @param {(found: Selection, last: StoredRow) => Promise<boolean>} [shouldStop]
     */
    const follow = async ({ index, ranges }, size, shouldStop) => {
      const found = new Selection(query);
      found.update([], moved);
      const batches = index
        ? walkIndex(entities, index, ranges, size)
        : walkKeys(entities, place, ranges[0], size);
      for await (const rows of batches) {
        rowCount += rows.length;
        const plain = rows.filter(({ key }) => !movedKeys.has(key));
        found.update(
          [],
          show(
            plain,
            plain.flatMap(({ key }) => unsent.get(key) ?? []),
          ),
        );
        found.truncate(count);
        if (await shouldStop?.(found, rows[rows.length - 1])) break;
      }
      return found.rows.slice(0, count);
    };

    if (!ordered) return follow(narrow, MAX_BATCH_ROWS);
    // Nothing tells in advance whether the index of the order or that of `where` is faster. So the
    // walk gives up as soon as all matches cost no more than it has spent.
    const isNarrow = narrow.index || query.conditions.some(({ path }) => path === "_id");
    const hasChoice = isNarrow && narrow.index !== ordered.index;
    let [isSettled, isNarrowFaster] = [false, false];
    const rows = await follow(ordered, Math.min(count, MAX_BATCH_ROWS), async (found, last) => {
      isSettled = this.#comeFirst(found, count, last);
      if (!isSettled && hasChoice)
        isNarrowFaster = await hasFewerKeys(entities, narrow, rowCount * KEYS_PER_ROW);
      return isSettled || isNarrowFaster;
    });
    if (isNarrowFaster) return follow(narrow, MAX_BATCH_ROWS);
    const shape = shapeOf(query);
    // If most records have unsent edits, reading those is a scan too.
    const isScan =
      (!isSettled && rowCount > count + MAX_DROPPED_ROWS) ||
      (unsent.size > count + MAX_DROPPED_ROWS &&
        (await entities.count(prefixRange("maps", place.prefix))) <= 2 * unsent.size);
    if (isScan) this.#scans.set(shape, (this.#scans.get(shape) ?? 0) + 1);
    else this.#scans.delete(shape);
    return rows;
  }

  /**
   * An index knows nothing of unsent edits. So the records that they move are read before the walk,
   * and `moved` has the first of those. `unsent` has the edits that the walk needs, by their key.
   * @param {Tables} tables
   * @param {{ query: ParsedQuery, count: number, narrow: Route, ordered?: Route }} plan
   * @param {(rows: StoredRow[], edits: PendingEdit[]) => Row[]} show
   */
  async #readUnsent({ entities, edits }, { query, count, narrow, ordered }, show) {
    // In the order of keys, the first edited records that match may fill the page. No later record
    // can be on it then, so its edits do not matter.
    const isByKey = ordered && !ordered.index && !narrow.index;
    const batches = isByKey
      ? walkEdits(edits, ordered.ranges[0], Math.min(count, MAX_BATCH_ROWS))
      : [edits.list({ ...prefixRange("maps", this.place.prefix), index: "entity" })];
    const isMove = (/** @type {PendingEdit} */ edit) =>
      isByKey || moves(edit, narrow) || moves(edit, ordered);
    /** @type {Map<string, PendingEdit[]>} */
    const unsent = new Map();
    /** @type {Set<string>} */
    const movedKeys = new Set();
    const moved = new Selection(query);
    for await (const batch of batches) {
      const own = batch.filter(({ key }) => isInside(this.place, key));
      for (const [key, list] of groupBy(own, ({ key }) => key)) unsent.set(key, list);
      const keys = [...new Set(own.filter(isMove).map(({ key }) => key))];
      for (const key of keys) movedKeys.add(key);
      const rows = await Promise.all(keys.map((key) => entities.get(["maps", key])));
      const movedEdits = own.filter(({ key }) => movedKeys.has(key));
      moved.update(
        [],
        show(
          rows.flatMap((row) => row ?? []),
          movedEdits,
        ),
      );
      if (moved.rows.length >= count) break;
    }
    return { moved: moved.rows.slice(0, count), movedKeys, unsent };
  }

  /**
   * True if `count` rows are found that come before all rows which the walk has not read.
   * @param {Selection} found
   * @param {number} count
   * @param {StoredRow} last The last row that it has read.
   */
  #comeFirst({ rows, compare, query: { order } }, count, last) {
    const reached = this.rowOf({ key: last.key, value: /** @type {MapEntry} */ (last.value) });
    if (typeof order === "string" && !hasExactTerm(valueAt(reached.view, order))) return false;
    return rows.length >= count && compare(rows[count - 1], reached) <= 0;
  }

  /** @param {Entity<"maps">} entity @param {string} [database] @returns {Row} */
  rowOf({ key, value, pending }, database) {
    /** @type {Row["view"]} */
    const view = {
      ...value.fields,
      _id: key.slice(this.place.prefix.length),
      _conflicts: value.conflicts,
      _updatedAt: value.updated_at,
      _state: pending?.state ?? "saved",
      _refusal: pending?.refusal,
    };
    return { key, value, database, view };
  }
}

/** True if an edit may create its record, or give it another place on a route. @param {PendingEdit} edit @param {Route} [route] */
function moves(edit, route) {
  const field = route?.index?.path.split(".")[0];
  if (!needsRow(edit) || field === "_updatedAt") return true;
  return field !== undefined && Object.hasOwn(edit.patch ?? {}, field);
}

/** @param {Tables["entities"]} entities @param {Route} route @param {number} limit */
async function hasFewerKeys(entities, { index, ranges }, limit) {
  const reads = ranges.map((range) => entities.keys({ ...range, index: index && "terms" }, limit));
  return (await Promise.all(reads)).flat().length < limit;
}

/** Is equal for queries that differ only in their values. @param {ParsedQuery} query */
const shapeOf = ({ conditions, filter, order }) =>
  JSON.stringify([conditions.map(({ path }) => path), Boolean(filter), order]);
