// The whole page takes a file to import.
import { mayWrite } from "../data.js";
import { t } from "../texts.js";
import { html } from "../ui.js";
import { useEffect, useState } from "../vendor/hooks.js";

/** Takes a file that is dropped anywhere on the page. */
export function DropTarget() {
  const [isOver, setOver] = useState(false);
  useEffect(() => {
    if (!mayWrite) return;
    const hasFile = (/** @type {DragEvent} */ event) => event.dataTransfer?.types.includes("Files");
    const over = (/** @type {DragEvent} */ event) => {
      if (!hasFile(event)) return;
      event.preventDefault();
      setOver(true);
    };
    const leave = (/** @type {DragEvent} */ event) => event.relatedTarget || setOver(false);
    const drop = (/** @type {DragEvent} */ event) => {
      if (!hasFile(event)) return;
      event.preventDefault();
      setOver(false);
      const files = [...(event.dataTransfer?.files ?? [])];
      import("../lazy_views/import/import_job.js").then(({ openFiles }) => openFiles(files));
    };
    addEventListener("dragover", over);
    addEventListener("dragleave", leave);
    addEventListener("drop", drop);
    return () => {
      removeEventListener("dragover", over);
      removeEventListener("dragleave", leave);
      removeEventListener("drop", drop);
    };
  }, []);
  return isOver ? html`<div class="drop"><strong>${t.import.drop}</strong><span>${t.import.types}</span></div>` : null;
}
