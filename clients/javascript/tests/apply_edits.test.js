// Many unsent patches of a map apply in one pass, with the result that they have one by one.
import assert from "node:assert/strict";
import { test } from "node:test";
import { applyEdits } from "../src/copy/edits.js";
import { seededChoice } from "./dictionary.js";

const patchEdit = (patch, seq, version = "old") => ({
  collection: "maps",
  op: "patch",
  key: "a",
  patch,
  seq,
  version,
  at: `${seq}`,
});

test("patches have the same result together as one by one", () => {
  const choose = seededChoice(1);
  const patchOf = (depth) => ({
    [choose(["x", "y", "__proto__"])]: choose([
      1,
      null,
      {},
      { $replace: { x: 2 } },
      ...(depth ? [patchOf(depth - 1), patchOf(depth - 1)] : []),
    ]),
  });
  for (let run = 0; run < 200; run++) {
    const row = { key: "a", version: "new", fields: { stays: true, x: { y: 1 } } };
    const edits = [1, 2, 3, 4, 5, 6].map((seq) => ({
      ...patchEdit(patchOf(2), seq, choose(["old", "new"])),
      firstSeq: choose([seq, 1]),
    }));
    const [before, together] = [structuredClone([row, edits]), applyEdits(row, edits)];
    const oneByOne = edits.reduce((value, edit) => applyEdits(value, [edit]), row);
    assert.deepEqual([together, JSON.stringify(together.fields)], [oneByOne, JSON.stringify(oneByOne.fields)]);
    assert.deepEqual([row, edits], before);
  }
});

test("many patches copy a record once", (t) => {
  const edits = Array.from({ length: 100 }, (_, seq) => patchEdit({ entries: { [`e${seq}`]: true } }, seq));
  const copies = t.mock.method(Object, "fromEntries");
  applyEdits({ version: "new", fields: { entries: {} } }, edits);
  assert.equal(copies.mock.callCount(), 2);
});
