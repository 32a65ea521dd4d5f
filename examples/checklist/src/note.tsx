// A text that two people can type into at once: CodeMirror edits it, and Yjs merges it.
import { EditorView, placeholder } from "@codemirror/view";
import { YjsProvider } from "grapevine-client/yjs";
import { useEffect, useRef, useState } from "react";
import { yCollab } from "y-codemirror.next";
import * as Y from "yjs";
import { copy } from "./data.ts";

export function Note({ id }: { id: string }) {
  const box = useRef<HTMLDivElement>(null);
  const [problem, setProblem] = useState<unknown>();
  useEffect(() => {
    const doc = new Y.Doc();
    const provider = new YjsProvider(copy, `teams/depot/notes/${id}/`, doc);
    provider.addEventListener("state", () =>
      setProblem(provider.error ?? provider.refusal?.reason),
    );
    const editor = new EditorView({
      parent: box.current ?? undefined,
      doc: doc.getText().toString(),
      extensions: [
        yCollab(doc.getText(), null),
        placeholder("Note"),
        EditorView.lineWrapping,
        EditorView.contentAttributes.of({ "aria-label": "Note" }),
      ],
    });
    return () => {
      editor.destroy();
      doc.destroy();
    };
  }, [id]);
  return (
    <>
      <div ref={box} className="note" />
      {problem && <p role="alert">{String(problem)}</p>}
    </>
  );
}
