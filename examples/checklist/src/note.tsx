// A text that two people can type into at once: CodeMirror edits it, and Yjs merges it.
import { EditorView, placeholder } from "@codemirror/view";
import { useYDoc } from "grapevine-client/react/yjs";
import { useEffect, useRef } from "react";
import { yCollab } from "y-codemirror.next";
import { list } from "./data.ts";

export function Note({ id }: { id: string }) {
  const box = useRef<HTMLDivElement>(null);
  const { doc, error, retry } = useYDoc(`${list}notes/${id}/`);
  useEffect(() => {
    if (!doc) return;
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
    return () => editor.destroy();
  }, [doc]);
  return (
    <>
      <div ref={box} className="note" />
      {error && (
        <button type="button" onClick={retry}>
          Not saved, because {error}. Try again
        </button>
      )}
    </>
  );
}
