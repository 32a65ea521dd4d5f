// Work without a network: whether it is possible here, what waits, and what became of edits.
import { copy, grapevine, signOut } from "../data.js";
import { chooseLanguage, LANGUAGES, language, t } from "../texts.js";
import { Ago, ask, Empty, Failure, html, link, nameOfCollection, useCopyState, useData } from "../ui.js";
import { Value } from "./conflicts.js";

/** @typedef {import("../../client/client.js").Edit} Edit */

export function Offline() {
  const state = useCopyState();
  const { data: edits = [] } = useData(async () => copy?.edits() ?? [], []);
  const { data: outcomes = [] } = useData(async () => copy?.outcomes() ?? [], []);
  const leave = async () => {
    const help = t.signIn.confirmSignOutHelp(state?.waiting ?? 0);
    if (await ask(t.signIn.confirmSignOut, { help, yes: t.signIn.signOut })) await signOut();
  };
  const isReady = isSecureContext && Boolean(navigator.serviceWorker);
  return html`<div class="page">
    <header class="page-head">
      <h1>${t.offline.title}</h1>
      <label class="inline">
        ${t.offline.language}
        <select value=${language} onChange=${(/** @type {any} */ event) => chooseLanguage(event.target.value)}>
          ${Object.entries(LANGUAGES).map(([id, name]) => html`<option value=${id} selected=${id === language}>${name}</option>`)}
        </select>
      </label>
      ${grapevine.token && html`<button type="button" onClick=${leave}>${t.signIn.signOut}</button>`}
    </header>
    <p class=${`summary ${isReady ? "online" : "waiting"}`}>
      <span class="dot"></span>${isReady ? t.offline.ready : t.offline.insecure}
    </p>
    <p class="muted">${isReady ? t.offline.copy : t.offline.insecureHelp}</p>
    ${state && state.partial.length > 0 && html`<p class="muted">${t.offline.tooLarge}: ${state.partial.map(nameOfCollection).join(", ")}</p>`}
    ${state?.syncedAt && html`<p class="muted">${t.offline.synced}: <${Ago} at=${state.syncedAt} /></p>`}
    <${Failure} error=${state?.isOnline && state.error} />
    ${
      outcomes.length > 0 &&
      html`<h2>${t.offline.outcomes}</h2>
        <ul class="cards">
          ${outcomes.map(
            ({ seq, edit, status, later, why }) =>
              html`<li class="card" key=${seq}>
                <p class="what"><${What} edit=${edit} /></p>
                <p>${later ? t.offline.later : t.offline[/** @type {"lost"} */ (status)]} ${why}</p>
                ${later?.map(
                  ({ field, value }) =>
                    html`<p class="change">
                      <span class="muted">${nameOf(field)}</span> <ins><${Value} value=${value} /></ins>
                    </p>`,
                )}
                <div class="actions">
                  ${edit.collection === "contacts" && html`<a class="button" href=${link("contacts", "id", edit.key)}>${t.contacts.details}</a>`}
                  <button type="button" onClick=${() => copy?.forget(seq)}>${t.offline.understood}</button>
                </div>
              </li>`,
          )}
        </ul>`
    }
    <h2>${t.offline.waiting}</h2>
    ${edits.length === 0 && html`<${Empty} title=${t.offline.nothing} help=${t.offline.nothingHelp} />`}
    <ul class="cards">
      ${edits.map(
        (edit) =>
          html`<li class="card" key=${edit.seq}>
            <p>
              <${What} edit=${edit} /> <span class="muted"><${Ago} at=${edit.at} /></span>
            </p>
            <button type="button" class="link" onClick=${() => copy?.drop(edit.seq)}>${t.common.discard}</button>
          </li>`,
      )}
    </ul>
  </div>`;
}

/** @param {string} field */
function nameOf(field) {
  const [name] = field.split(".");
  return t.fields[/** @type {keyof typeof t.fields} */ (name)] ?? field;
}

/** Says what an edit does. @param {{ edit: Edit }} properties */
function What({ edit }) {
  const { collection, key, op, contact, patch, by, text } = edit;
  const { data: known } = useData(async () => (collection === "contacts" ? copy?.get("contacts", key) : undefined), [key]);
  const name = contact?.name ?? known?.name ?? key;
  const sign = op === "decrement" ? "−" : "+";
  const changes = Object.entries(patch ?? {});
  return html`<strong>${name}</strong> ${by && `${sign}${by}`} ${["remove", "delete"].includes(op) && t.common.delete}
    ${text !== undefined && html`<span class="mono">${text.slice(0, 80)}</span>`}
    ${changes.map(
      ([field, value]) =>
        html`<span class="change"
          ><span class="muted">${nameOf(field)}</span>
          ${typeof value === "object" && value ? Object.values(value).map((one) => html`<${Value} value=${one} /> `) : html`<${Value} value=${value} />`}</span
        > `,
    )}`;
}
