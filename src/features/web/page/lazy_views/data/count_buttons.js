// The buttons that add to a number, and take from it.
import { mayWrite } from "../../data.js";
import { t } from "../../texts/views.js";
import { html, Icon } from "../../ui.js";
import { useState } from "../../vendor/hooks.js";

/** @param {{ count: (change: number) => void, isRunning: boolean }} properties */
export function CountButtons({ count, isRunning }) {
  const [text, setText] = useState("1");
  if (!mayWrite) return null;
  const by = Math.max(1, Math.floor(Number(text)) || 1);
  const button = (/** @type {"plus" | "minus"} */ icon, /** @type {string} */ label, /** @type {number} */ change) => {
    const kind = icon === "plus" ? "main square" : "square";
    return html`<button type="button" class=${kind} aria-label=${label} disabled=${isRunning} onClick=${() => count(change)}>
      <${Icon} name=${icon} />
    </button>`;
  };
  return html`<div class="count">
    ${button("minus", t.counters.decrement, -by)}
    <input
      type="number"
      min="1"
      step="1"
      aria-label=${t.counters.by}
      value=${text}
      onInput=${(/** @type {any} */ event) => setText(event.target.value)}
    />
    ${button("plus", t.counters.increment, by)}
  </div>`;
}
