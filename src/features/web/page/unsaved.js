// Protects what a person has typed and not saved: leaving asks first, and the end of access keeps it as a draft in the copy.
import { changes, saveDraft, signedOut } from "./data.js";
import { t } from "./texts.js";
import { ask } from "./ui.js";
import { useLayoutEffect, useRef } from "./vendor/hooks.js";

/**
 * @typedef {object} Unsaved
 * @property {import("../../../../clients/javascript/src/client.js").Edit} [edit] What saving would send.
 * @property {any} [read] What the person saw.
 */
/** @typedef {() => Unsaved | false | undefined} ReadUnsaved */

/** @type {Set<{ current: ReadUnsaved }>} */
const forms = new Set();
const unsaved = () => [...forms].flatMap((form) => form.current() || []);

/** Protects a form while it is shown. @param {ReadUnsaved} read Returns nothing if the form is unchanged. */
export function useUnsaved(read) {
  const form = useRef(read);
  form.current = read;
  useLayoutEffect(() => {
    forms.add(form);
    return () => void forms.delete(form);
  }, []);
}

let currentUrl = location.href;

// This listener is the first, so the views change only if it lets the event pass.
addEventListener("hashchange", async (event) => {
  if (event.isTrusted && unsaved().length > 0) {
    event.stopImmediatePropagation();
    const { question, help, stay } = t.unsaved;
    if (!(await ask(question, { help, yes: t.common.discard, no: stay }))) return history.pushState(null, "", currentUrl);
    dispatchEvent(new Event("hashchange"));
  }
  currentUrl = location.href;
});

addEventListener("beforeunload", (event) => unsaved().length > 0 && event.preventDefault());

changes.addEventListener("refused", (event) => unsaved().length > 0 && event.preventDefault());

changes.addEventListener("access", () => {
  if (!signedOut) return;
  for (const { edit, read } of unsaved()) if (edit) saveDraft(edit, read);
  forms.clear();
});
