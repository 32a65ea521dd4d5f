// The state of a record that has a change which no node has stored.
import { describeRefusal, outbox } from "../data.js";
import { t } from "../texts/views.js";
import { ask, html } from "../ui.js";

/** @param {{ change?: import("../data.js").PendingChange, children?: unknown }} properties `children` can replace the reason. */
export function Pending({ change, children }) {
  if (!change) return null;
  if (!change.refusal) return html`<p class="note">${t.contacts.waits}</p>`;
  return html`<div class="failure" role="alert">
    ${children || describeRefusal(change.refusal)} <${Discard} change=${change} />
  </div>`;
}

/** @param {{ change: import("../data.js").PendingChange }} properties */
export function Discard({ change }) {
  const confirm = async () => {
    if (await ask(t.offline.confirmDiscard(1), { help: t.offline.confirmDiscardHelp, yes: t.common.discard }))
      await outbox?.discard(change);
  };
  return html`<button type="button" onClick=${confirm}>${t.common.discard}</button>`;
}
