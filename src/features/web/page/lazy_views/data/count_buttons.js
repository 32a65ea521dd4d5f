// The buttons that add to a number, and take from it.
import { mayWrite } from "../../data.js";
import { texts } from "../../texts/data.js";
import { t } from "../../texts/views.js";
import { Failure, html, Icon, useAction } from "../../ui.js";
import { useRef } from "../../vendor/hooks.js";

/** JavaScript stores each such number exactly. */
const AMOUNT = /^0*[1-9]\d{0,14}$/;

/** @param {{ count: (change: number) => Promise<unknown> }} properties */
export function CountButtons({ count }) {
  const { run, isRunning, error } = useAction();
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  if (!mayWrite) return null;
  const add = (/** @type {number} */ sign) => {
    const amount = input.current?.value ?? "";
    if (AMOUNT.test(amount)) return count(sign * Number(amount));
    input.current?.focus();
    throw new Error(texts.wholeNumber);
  };
  // A button with `disabled` would lose the focus.
  const button = (/** @type {"plus" | "minus"} */ icon, /** @type {string} */ label, /** @type {number} */ sign) =>
    html`<button
      type="button"
      class=${sign > 0 ? "main square" : "square"}
      data-repeats
      aria-label=${label}
      aria-disabled=${isRunning}
      onClick=${() => run(() => add(sign))}
    >
      <${Icon} name=${icon} />
    </button>`;
  return html`<div class="count">
      ${button("minus", t.counters.decrement, -1)}
      <input ref=${input} type="number" min="1" step="1" aria-label=${t.counters.by} defaultValue="1" />
      ${button("plus", t.counters.increment, 1)}
    </div>
    <${Failure} error=${error} />`;
}
