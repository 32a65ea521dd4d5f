// One inspection: its items, its photos, its note, its result, and its conflicts.
import type { Doc, DocConflict, Form } from "grapevine-client";
import { useEffect, useState } from "react";
import { copy, type Inspection, inspections, useLive } from "./data.ts";
import { Items } from "./items.tsx";
import { Note } from "./note.tsx";
import { Photos } from "./photos.tsx";

type Props = { inspection: Doc<Inspection> };

export function Card({ inspection }: Props) {
  return (
    <article>
      <header>
        <h2>{inspection.vehicle}</h2>
        <small>{inspection._state}</small>
      </header>
      {inspection._refusal && (
        <p role="alert">
          {inspection._refusal.reason}
          <button type="button" onClick={() => inspections.discard(inspection._id)}>
            Discard my changes
          </button>
        </p>
      )}
      <Items inspection={inspection} />
      <Photos inspection={inspection} />
      <Note id={inspection._id} />
      <Result inspection={inspection} />
      {inspection._conflicts > 0 && <Conflicts inspection={inspection} />}
    </article>
  );
}

function Result({ inspection }: Props) {
  // The form begins with the first key, so it cannot erase a result that arrives later.
  const [draft, setDraft] = useState<{ form: Form<Inspection>; result: string }>();
  const type = (result: string) =>
    setDraft({ form: draft?.form ?? inspections.form(inspection), result });
  async function save() {
    await draft?.form.save({ result: draft.result });
    setDraft((current) => (current === draft ? undefined : current));
  }
  return (
    <form action={save}>
      <input
        aria-label="Result"
        placeholder="Result"
        value={(draft ?? inspection).result}
        onChange={(event) => type(event.target.value)}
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
