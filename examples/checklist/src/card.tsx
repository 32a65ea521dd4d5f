// One inspection: its items, its photos, its note, its result, and its conflicts.
import type { Doc, DocConflict } from "grapevine-client";
import { useField, useStatus } from "grapevine-client/react";
import { useEffect, useState } from "react";
import { type Inspection, inspections } from "./data.ts";
import { Items } from "./items.tsx";
import { Note } from "./note.tsx";
import { Photos } from "./photos.tsx";

type Props = { inspection: Doc<Inspection> };

export function Card({ inspection }: Props) {
  const result = useField(inspections, inspection, "result");
  const problem = inspection._refusal?.reason ?? result.error;
  return (
    <article>
      <header>
        <h2>{inspection.vehicle}</h2>
        <small>{inspection._state}</small>
      </header>
      {problem && (
        <p role="alert">
          {problem}
          <button type="button" onClick={() => inspections.discard(inspection._id)}>
            Discard my changes
          </button>
        </p>
      )}
      <Items inspection={inspection} />
      <Photos inspection={inspection} />
      <Note id={inspection._id} />
      <input aria-label="Result" placeholder="Result" {...result.input} />
      {inspection._conflicts > 0 && <Conflicts inspection={inspection} />}
    </article>
  );
}

function Conflicts({ inspection }: Props) {
  const isOnline = useStatus((state) => state.isOnline);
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
