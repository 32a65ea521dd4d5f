// A field from which a person sends one text after another: the messages of a topic, or the members of a set.
import { attempt } from "../../errors.js";
import { texts } from "../../texts/data.js";
import { t } from "../../texts/views.js";
import { describe, Failure, html, notify } from "../../ui.js";
import { useLayoutEffect, useRef, useState } from "../../vendor/hooks.js";

/** @typedef {{ text: string, error: unknown }} FailedText */

/**
 * `submit` empties the field at once, so the person can type the next text, and a second submit has nothing to send. The texts
 * are sent in order. One that fails returns to the field, or stays beside it if the field has the next text.
 * @param {(text: string) => Promise<unknown>} send
 */
export function useEntry(send) {
  const field = useRef(/** @type {HTMLInputElement | HTMLTextAreaElement | null} */ (null));
  const queue = useRef(Promise.resolve());
  const [sendingCount, setSendingCount] = useState(0);
  const [error, setError] = useState(/** @type {unknown} */ (undefined));
  const [failed, setFailed] = useState(/** @type {FailedText[]} */ ([]));
  const isSending = sendingCount > 0;
  // The queue outlasts this view, but not the tab.
  useLayoutEffect(() => {
    if (!isSending) return;
    const warn = (/** @type {Event} */ event) => event.preventDefault();
    addEventListener("beforeunload", warn);
    return () => removeEventListener("beforeunload", warn);
  }, [isSending]);

  const keep = (/** @type {FailedText} */ { text, error }) => {
    // The view has closed.
    if (!field.current) return notify(`${texts.notSent(text)} ${describe(error)}`);
    if (field.current.value) return setFailed((old) => [...old, { text, error }]);
    field.current.value = text;
    setError(error);
  };
  const enqueue = (/** @type {string} */ text) => {
    setError(undefined);
    setSendingCount((count) => count + 1);
    queue.current = queue.current.then(async () => {
      await attempt(() => send(text)).catch((error) => keep({ text, error }));
      setSendingCount((count) => count - 1);
    });
  };
  const submit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    if (!field.current?.value.trim()) return;
    enqueue(field.current.value);
    field.current.value = "";
    field.current.focus();
  };
  const discard = (/** @type {FailedText} */ entry) => setFailed((old) => old.filter((other) => other !== entry));
  const sendAgain = (/** @type {FailedText} */ entry) => {
    discard(entry);
    enqueue(entry.text);
  };
  return {
    field,
    submit,
    /** Returns the texts that leaving the view would lose. */
    unsavedTexts: () => [field.current?.value ?? "", ...failed.map(({ text }) => text)].filter((text) => text.trim()),
    progress: html`<div class="sending">${isSending && html`<progress aria-label=${texts.sending}></progress>`}</div>`,
    failures: html`<${Failure} error=${error} />
      ${failed.map(
        (entry) => html`<div class="failure stack" role="alert">
          <p class="note-text">${texts.notSent(entry.text)} ${describe(entry.error)}</p>
          <div class="actions">
            <button type="button" onClick=${() => sendAgain(entry)}>${texts.sendAgain}</button>
            <button type="button" onClick=${() => discard(entry)}>${t.common.discard}</button>
          </div>
        </div>`,
      )}`,
  };
}
