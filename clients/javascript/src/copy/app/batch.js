// Collects the edits of `copy.batch`, which are stored together.

import { checkEdit } from "../edits.js";
import { MAX_EDITS } from "../queue.js";
import { Collection } from "./collection.js";
import { isPartKey } from "./files/attachment.js";
import { deletion, Form } from "./form.js";
import { countEdit } from "./live.js";

/** @import { Edit, ReadValue } from "../../types.js" */
/** @import { Doc } from "./collection.js" */
/** @import { Changes, FormSave } from "./form.js" */
/** @import { RecordEdit, Session } from "./session.js" */

/**
 * @typedef {object} Batch Its methods only collect edits. They return nothing, and throw at once.
 * @property {<T extends object>(collection: Collection<T>, id: string, value: NoInfer<T>) => void} create
 * @property {<T extends object>(form: Form<T>, changes: Changes<NoInfer<T>>) => void} save
 * @property {(record: Doc<object>) => void} delete
 * @property {(key: string) => Record<"increment" | "decrement", (by?: number) => void>} counter
 * @property {(edit: Edit, read?: ReadValue) => void} edit
 */

/**
 * @param {Session} session
 * @param {(key: string) => unknown} checkCounter Throws for a counter that is not copied.
 * @param {(batch: Batch) => unknown} build
 * @internal
 */
export async function runBatch(session, checkCounter, build) {
  await session.writableStore();
  const { database } = session;
  /** @type {(FormSave | RecordEdit)[]} */
  const steps = [];
  let isOpen = true;
  const add = (/** @type {FormSave | RecordEdit} */ step) => {
    if (!isOpen)
      throw new Error("this batch has ended: make all edits before its function returns");
    if (steps.length === MAX_EDITS) throw new RangeError(`a batch has at most ${MAX_EDITS} edits`);
    steps.push("form" in step ? step : { database, ...step, edit: checkEdit(step.edit) });
  };
  try {
    await build({
      create: (collection, id, value) => add(Collection.creation(collection, id, value)),
      save: (form, changes) => add(Form.prepare(form, changes)),
      delete: (record) => add(deletion(record)),
      counter(key) {
        checkCounter(key);
        const increment = (by = 1) => {
          if (by !== 0) add({ edit: countEdit(key, by) });
        };
        return { increment, decrement: (by = 1) => increment(-by) };
      },
      edit(edit, read) {
        if (edit.collection === "kv" && isPartKey(edit.key))
          throw new TypeError("a batch cannot have files");
        add({ edit, read });
      },
    });
  } finally {
    isOpen = false;
  }
  await Form.saveAll(session, steps);
}
