// The parts that the views of the playground share.

import { useEffect, useRef, useState } from "../page/vendor/hooks.js";
import htm from "../page/vendor/htm.js";
import { h } from "../page/vendor/preact.js";

export const html = htm.bind(h);
const RETRY_MS = 1000;

/** @typedef {(action: () => Promise<unknown>) => Promise<boolean>} Run Runs an action. If it fails, shows why and returns false. */

/**
 * Loads a value, and again whenever `version` changes. One request runs at a time.
 * @param {() => Promise<any>} load @param {string} version
 */
export function useLoaded(load, version) {
  const [result, setResult] = useState(/** @type {{ value?: any, error?: Error, version?: string }} */ ({}));
  const isLoading = useRef(false);
  useEffect(() => {
    if (isLoading.current || (result.version === version && !result.error)) return;
    const start = async () => {
      isLoading.current = true;
      const next = await load().then(
        (value) => ({ value }),
        (error) => ({ error }),
      );
      isLoading.current = false;
      setResult({ ...next, version });
    };
    const timer = setTimeout(start, result.version === version ? RETRY_MS : 0);
    return () => clearTimeout(timer);
  }, [version, result]);
  return result;
}

/** A button that ignores a click while its action runs. @param {{ act: () => Promise<unknown>, children?: unknown }} props */
export function Button({ act, ...attributes }) {
  const isRunning = useRef(false);
  const [isBusy, setBusy] = useState(false);
  const click = async () => {
    if (isRunning.current) return;
    isRunning.current = true;
    setBusy(true);
    await act();
    isRunning.current = false;
    setBusy(false);
  };
  return html`<button aria-disabled=${isBusy} onClick=${click} ...${attributes} />`;
}

/**
 * A text field that keeps what a person types while its value changes, and saves on Enter or on leaving. If `save` returns false, the text stays.
 * @param {{ label: string, value?: string | null, type?: string, placeholder?: string, save: (text: string) => unknown }} props
 */
export function Field({ label, value, save, ...attributes }) {
  const [draft, setDraft] = useState(/** @type {string | null} */ (null));
  const commit = async (/** @type {any} */ event) => {
    const text = event.target.value;
    if ((await save(text)) !== false) setDraft((current) => (current === text ? null : current));
  };
  return html`<label class="field"><span>${label}</span>
    <input ...${attributes} value=${draft ?? value ?? ""} onChange=${commit}
      onInput=${(/** @type {any} */ event) => setDraft(event.target.value)} />
    ${value && html`<i class="changed" key=${value} />`}
  </label>`;
}
