// Converts the edits that 0.5.0 has stored in a copy. They had other words than a batch.

/** @import { Database } from "./database.js" */

/** In `meta`, this key says that all edits have the current words. */
const IS_CONVERTED = "hasBatchWords";

/** @param {Database} database */
export async function convertEdits(database) {
  if (await database.read(["meta"], ({ meta }) => meta.get(IS_CONVERTED))) return;
  await database.write(["edits", "outcomes", "meta"], async ({ edits, outcomes, meta }) => {
    for (const edit of await edits.list()) edits.put(convert(edit));
    for (const outcome of await outcomes.list())
      outcomes.put({ ...outcome, edit: convert(outcome.edit) });
    const recent = await meta.get("recent");
    if (recent) meta.put(recent.map(convert), "recent");
    meta.put(true, IS_CONVERTED);
  });
}

/** @param {any} stored */
function convert({ member, ...edit }) {
  if (member !== undefined) return { ...edit, op: "patch", patch: { [edit.op]: [member] } };
  if (edit.op === "decrement") return { ...edit, op: "increment", by: -(edit.by ?? 1) };
  return edit.op === "remove" ? { ...edit, op: "delete" } : edit;
}
