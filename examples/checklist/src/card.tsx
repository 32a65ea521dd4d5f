// One inspection: its ticks, its photos, its note, and its conflicts.
import type { Doc, DocConflict } from "grapevine-client";
import { useEffect, useState } from "react";
import { copy, type Inspection, inspections, useLive } from "./data.ts";
import { Photos } from "./photos.tsx";

type Props = { inspection: Doc<Inspection> };

export function Card({ inspection }: Props) {
  const tick = (group: string, item: string, isDone: boolean) =>
    inspections.update(inspection._id, { checks: { [group]: { [item]: isDone } } });
  return (
    <article>
      <h2>{inspection.vehicle}</h2>
      {Object.entries(inspection.checks).map(([group, items]) => (
        <fieldset key={group}>
          <legend>{group}</legend>
          {Object.entries(items).map(([item, isDone]) => (
            <label key={item}>
              <input type="checkbox" checked={isDone} onChange={() => tick(group, item, !isDone)} />
              {item}
            </label>
          ))}
        </fieldset>
      ))}
      <Photos inspection={inspection} />
      <Note inspection={inspection} />
      {inspection._conflicts > 0 && <Conflicts inspection={inspection} />}
    </article>
  );
}

function Note({ inspection }: Props) {
  // The draft keeps the version at which typing began, so it cannot erase a note that came later.
  const [draft, setDraft] = useState<Doc<Inspection>>();
  const shown = draft ?? inspections.draft(inspection);
  async function save() {
    if (draft) await inspections.put(draft);
    setDraft(undefined);
  }
  return (
    <form action={save}>
      <input
        aria-label="Note"
        placeholder="Note"
        value={shown.note}
        onChange={(event) => setDraft({ ...shown, note: event.target.value })}
      />
      <button type="submit" disabled={!draft}>
        Save
      </button>
    </form>
  );
}

function Conflicts({ inspection }: Props) {
  const { isOnline } = useLive(copy.status);
  const [conflicts, setConflicts] = useState<DocConflict[]>([]);
  useEffect(() => {
    if (isOnline) inspections.conflicts(inspection._id).then(setConflicts, console.warn);
  }, [inspection, isOnline]);

  if (!isOnline || conflicts.length === 0)
    return <section>Two edits conflict. Waiting for the node…</section>;
  return conflicts.map((conflict) => (
    <section key={conflict.conflictId}>
      Two people changed “{conflict.path.at(-1)}”. Choose one:
      {(["shown", "other"] as const).map((side) => (
        <button key={side} type="button" onClick={() => inspections.resolve(conflict, side)}>
          {String(conflict[side].value)}
        </button>
      ))}
    </section>
  ));
}
