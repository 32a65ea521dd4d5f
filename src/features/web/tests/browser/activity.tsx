// An editor in an `<Activity>` that has its own provider.
import { Grapevine, LocalCopy } from "grapevine-client";
import { CopyProvider, useCollection, useField, useRecord } from "grapevine-client/react";
import { useYDoc } from "grapevine-client/react/yjs";
import { Activity, StrictMode } from "react";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";

const [nodes, id] = location.hash.slice(1).split(",");
const copies: LocalCopy[] = [];
async function open() {
  // A second copy would open slowly, as it does behind a token function on a bad line.
  if (copies.length) await new Promise(() => {});
  copies.push(await LocalCopy.open(new Grapevine({ nodes }), { collections: ["maps"] }));
  return copies[0];
}

function Editor() {
  const notes = useCollection("notes/");
  const { record } = useRecord(notes, id);
  const { doc } = useYDoc(`texts/${id}/`);
  Object.assign(globalThis, { doc });
  return record && doc && <Input notes={notes} note={record} />;
}
const Input = ({ notes, note }) => <input {...useField(notes, note, "text").input} />;

const editor = (
  <CopyProvider copy={open}>
    <Editor />
  </CopyProvider>
);
const root = createRoot(document.body.appendChild(document.createElement("main")));
const show = (mode: "visible" | "hidden" | "gone") =>
  flushSync(() => root.render(<StrictMode>{mode !== "gone" && <Activity mode={mode}>{editor}</Activity>}</StrictMode>));
Object.assign(globalThis, { copies, show });
show("hidden");
