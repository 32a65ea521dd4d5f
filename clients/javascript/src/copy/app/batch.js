// Collects the edits of `copy.batch`, which become one group.

import { checkEdit } from "../edits.js";
import { MAX_EDITS } from "../queue.js";
import { Collection } from "./collection.js";
import { isPartKey } from "./files/attachment.js";
import { countEdit } from "./live.js";

/** @import { Basis, ReadValue } from "../prepare.js" */
/** @import { Edit } from "../../types.js" */
/** @import { BatchCollection } from "./collection.js" */
/** @import { Session } from "./session.js" */

/**
 * @typedef {object} Batch Its methods are those of the copy, but they only collect edits. They
 *   return nothing, and throw at once.
 * @property {<T extends object = Record<string, unknown>>(collection: string | Collection<T>) =>
 *   BatchCollection<T>} collection Takes a collection of the copy, or its prefix.
 * @property {(key: string) => Record<"increment" | "decrement", (by?: number) => void>} counter
 * @property {(edit: Edit, read?: ReadValue) => void} edit
 */

/**
 * @param {Session} session
 * @param {{ collection: <T extends object>(prefix: string) => Collection<T>,
 *   counter: (key: string) => unknown }} copy Its methods throw for keys that are not copied.
 * @param {(batch: Batch) => unknown} build
 * @internal
 */
export async function runBatch(session, copy, build) {
  await session.writableStore();
  const { database, versions } = session;
  /** @type {{ edit: Edit, basis: Basis }[]} */
  const edits = [];
  /** @type {Map<unknown, () => Promise<void>>} */
  const queryUpdates = new Map();
  let isOpen = true;
  /** @param {Edit} given @param {Basis & { database?: string }} basis */
  const add = (given, basis = {}) => {
    if (!isOpen)
      throw new Error("this batch has ended: make all edits before its function returns");
    if (edits.length === MAX_EDITS) throw new RangeError(`a batch has at most ${MAX_EDITS} edits`);
    if (basis.database && basis.database !== database)
      throw new Error("the record is from another user or copy: read it again");
    const edit = checkEdit(given);
    if (edit.collection === "kv" && isPartKey(edit.key))
      throw new TypeError("a batch cannot have files");
    edits.push({ edit, basis: { seen: versions.seenBy(edit), ...basis } });
  };
  try {
    await build({
      collection(given) {
        const collection = typeof given === "string" ? copy.collection(given) : given;
        const { settle, ...methods } = Collection.inBatch(
          /** @type {Collection<any>} */ (collection),
          add,
        );
        queryUpdates.set(collection, settle);
        return methods;
      },
      counter(key) {
        copy.counter(key);
        const increment = (by = 1) => {
          if (by !== 0) add(countEdit(key, by));
        };
        return { increment, decrement: (by = 1) => increment(-by) };
      },
      edit: (edit, read) => add(edit, { read }),
    });
  } finally {
    isOpen = false;
  }
  const store = await session.writableStore();
  if (session.database !== database) throw new Error("the user has changed during this batch");
  await store.writeAll(edits);
  await Promise.all([...queryUpdates.values()].map((settle) => settle()));
}
