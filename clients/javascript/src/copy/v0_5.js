// Converts the edits that 0.5.0 has stored in a copy. They had other words than a batch, and a
// refused edit had left its record for the table `outcomes`.

import { uuid } from "../util.js";

/** @typedef {import("./storage/interface.js").Table<any>} Table The rows of 0.5.0 have no types. */

/** In `meta` of 0.6.0 and 0.7.0, this key says that nothing is left to convert. */
const IS_CONVERTED = "hasPendingChanges";

/** @param {Record<string, Table>} tables */
export async function convertFrom05(tables) {
  const { edits, outcomes, meta } = tables;
  if (await meta.get(IS_CONVERTED)) return;
  const waiting = (await edits.list()).filter(({ state }) => !state);
  const lastSent = await meta.get("lastSent");
  await convertOutcomes(tables);
  outcomes.clear();
  for (const edit of waiting) {
    edits.delete(edit.seq);
    edits.put({
      ...convert(edit),
      state: edit.isSent || edit.seq <= lastSent ? "sent" : "waiting",
    });
  }
  meta.put(((await meta.get("recent")) ?? []).map(convert), "recent");
  meta.clear({ from: ["own"], to: ["own", []] });
}

/**
 * A refused edit returns to its record. But if the person may have saved that record since, it would
 * hide newer work. Then it is set aside, with its group.
 * @param {Record<string, Table>} tables
 */
async function convertOutcomes({ edits, outcomes, setAside, meta }) {
  const all = await outcomes.list();
  const entityOf = (/** @type {any} */ { collection, key }) => `${collection} ${key}`;
  const unitOf = (/** @type {any} */ { group, id }) => group?.id ?? id;
  const saved = await Promise.all(all.map(({ edit }) => meta.get(["own", entityOf(edit)])));
  const outdated = new Set(
    all.flatMap(({ edit }, index) =>
      saved[index] && saved[index] !== edit.version ? unitOf(edit) : [],
    ),
  );
  const refusals = new Map();
  for (const { edit: old, status, deleted, why = status, errors = [], mayHaveHappened } of all) {
    const edit = { ...convert(old), isNew: old.op === "put" && !old.version };
    const isCount = edit.collection === "counters";
    // Without a group, 0.5.0 did not record whether a refused count had been sent before.
    const mayHaveArrived = Boolean(mayHaveHappened || (isCount && !edit.group));
    if (status === "draft") setAside.put({ edit, isDraft: true });
    else if (status === "set_aside") {
      // The amount of such a count was a guess.
      if (!isCount) setAside.put({ edit });
    } else if (status === "applied" || status === "already_there") {
      // The later edits of a refused creation are hidden on the nodes. With a new id, a node
      // applies them again after that creation.
      const creation = deleted && refusals.get(entityOf(edit));
      if (creation) edits.put({ ...edit, ...creation, id: uuid() });
    } else if (outdated.has(unitOf(old))) setAside.put({ edit: { ...edit, mayHaveArrived } });
    else {
      // Somebody may have entered a refused count again.
      const state = status === "rejected" && !isCount && !edit.group ? "refused" : "failed";
      const refusal = { kind: status, reason: why, key: edit.key, errors, mayHaveArrived };
      refusals.set(entityOf(edit), { state, refusal });
      edits.put({ ...edit, state, refusal, mayHaveArrived });
    }
  }
}

/** @param {any} stored */
function convert({ seq, member, isSent, draftId, overQuota, blocked, ...edit }) {
  edit.group = edit.group?.id ?? edit.group;
  if (member !== undefined) return { ...edit, op: "patch", patch: { [edit.op]: [member] } };
  if (edit.op === "decrement") return { ...edit, op: "increment", by: -(edit.by ?? 1) };
  return edit.op === "remove" ? { ...edit, op: "delete" } : edit;
}
