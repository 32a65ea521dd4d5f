// Work without a network: whether it is possible here, what waits, and what was refused.
import { formatJson } from "../../../../../clients/javascript/src/util.js";
import {
  changes,
  chooseCopy,
  copyError,
  describeRefusal,
  grapevine,
  isAdmin,
  isCopyChosen,
  keepsCopy,
  mayWrite,
  outbox,
} from "../data.js";
import { t } from "../texts/views.js";
import { chooseLanguage, LANGUAGES, language } from "../texts.js";
import { Ago, Empty, Failure, html, link, nameOfCollection, useCopyState, useData, useLatest } from "../ui.js";
import { useEffect, useState } from "../vendor/hooks.js";
import { Value } from "./contacts/conflicts.js";
import { readFieldError } from "./contacts/field_error.js";
import { patchRows } from "./maps/values.js";
import { Discard } from "./pending.js";

/** @import { PendingChange, PendingEdit } from "../../../../../clients/javascript/src/client.js" */

export default function Device() {
  const state = useCopyState();
  const { data: items = [] } = useData(async () => (await outbox?.pending()) ?? [], [outbox]);
  const failed = items.filter(({ refusal }) => refusal);
  const waiting = items.filter(({ refusal }) => !refusal);
  const cards = (/** @type {PendingChange[]} */ changes) =>
    html`<ul class="cards">${changes.map((change) => html`<${Card} key=${`${change.state} ${change.edits[0].seq}`} change=${change} />`)}</ul>`;
  const hasCopy = useLatest(changes, "state", () => keepsCopy && !copyError);
  const isReady = hasCopy && isSecureContext && Boolean(navigator.serviceWorker);
  const [summary, help] = isReady
    ? [t.offline.ready, t.offline.copy]
    : hasCopy
      ? [t.offline.insecure, t.offline.insecureHelp]
      : [t.offline.noCopy, keepsCopy ? "" : t.offline.noCopyHelp];
  return html`<div class="page">
    <header class="page-head">
      <h1>${t.offline.title}</h1>
      <label class="inline">
        ${t.offline.language}
        <select value=${language} onChange=${(/** @type {any} */ event) => chooseLanguage(event.target.value)}>
          ${Object.entries(LANGUAGES).map(([id, name]) => html`<option value=${id} selected=${id === language}>${name}</option>`)}
        </select>
      </label>
    </header>
    <p class=${`summary ${isReady ? "online" : "waiting"}`}>
      <span class="dot"></span>${summary}
    </p>
    <p class="muted">${help}</p>
    ${isAdmin() && html`<${KeepCopy} />`}
    ${state && state.partial.length > 0 && html`<p class="muted">${t.offline.tooLarge}: ${state.partial.map(nameOfCollection).join(", ")}</p>`}
    ${hasCopy && state?.syncedAt && html`<p class="muted">${t.offline.synced}: <${Ago} at=${state.syncedAt} /></p>`}
    <${Failure} error=${state?.isOnline && state.error} />
    ${
      failed.length > 0 &&
      html`<h2>${t.offline.notSaved}</h2>
        ${failed.length > 1 && mayWrite && html`<button type="button" onClick=${() => sendAgain(failed)}>${t.offline.resendAll}</button>`}
        ${cards(failed)}`
    }
    ${(waiting.length > 0 || items.length === 0) && html`<h2>${t.offline.waiting}</h2>`}
    ${items.length === 0 && html`<${Empty} title=${t.offline.nothing} help=${t.offline.nothingHelp} />`}
    ${cards(waiting)}
  </div>`;
}

function KeepCopy() {
  const [isChosen, setChosen] = useState(() => isCopyChosen(grapevine.token));
  useEffect(() => {
    // Another tab can change it.
    const update = () => setChosen(isCopyChosen(grapevine.token));
    addEventListener("storage", update);
    return () => removeEventListener("storage", update);
  }, []);
  const toggle = () => {
    setChosen(!isChosen);
    return chooseCopy(!isChosen);
  };
  return html`<label class="choice"><input type="checkbox" checked=${isChosen} onChange=${toggle} />${t.signIn.keepCopy}</label>`;
}

/** @param {PendingChange[]} changes */
async function sendAgain(changes) {
  for (const change of changes) await outbox?.retry(change);
}

/** @param {{ change: PendingChange }} properties */
function Card({ change }) {
  const { collection, key, state, edits, refusal } = change;
  const wrongField = refusal && collection === "contacts" && readFieldError(refusal.reason);
  const reason = wrongField ? `${t.offline.rejected} ${wrongField.message}` : refusal && describeRefusal(refusal);
  // A change that is set aside is on no record, so the person cannot correct it there.
  const href =
    state === "refused" && { contacts: link("contacts", "id", key, "edit"), maps: link("maps", "id", key) }[collection];
  return html`<li class="card">
    ${edits.map((edit) => html`<${What} edit=${edit} />`)}
    ${reason && html`<p class="note">${reason}</p>`}
    <div class="actions">
      ${reason && mayWrite && html`<button type="button" onClick=${() => sendAgain([change])}>${t.offline.resend}</button>`}
      ${reason && mayWrite && href && html`<a class="button" href=${href}>${t.common.edit}</a>`}
      <${Discard} change=${change} />
    </div>
  </li>`;
}

/** @param {string} field */
function nameOf(field) {
  const [name] = field.split(".");
  return t.fields[/** @type {keyof typeof t.fields} */ (name)] ?? field;
}

/** Returns the fields that an edit writes, each with its text. @param {PendingEdit} edit @returns {string[][]} */
function rowsOf({ collection, contact, fields: whole = {}, patch = whole }) {
  const textOf = (/** @type {any} */ value) => (typeof value === "string" ? value : value === null ? "–" : formatJson(value));
  if (collection !== "contacts") return patchRows(patch);
  const { name, ...created } = contact ?? {};
  const partsOf = (/** @type {any} */ { id, ...parts }) =>
    Object.entries(parts)
      .map(([part, text]) => (["number", "address", "url"].includes(part) ? text : `${nameOf(part)}: ${textOf(text)}`))
      .join(", ");
  /** @type {Record<string, any>} */
  const fields = { ...created, ...patch };
  return Object.entries(fields).flatMap(([field, value]) => {
    let texts = [textOf(value)];
    if (field === "groups" && !Array.isArray(value))
      texts = Object.keys(value).map((group) => `${value[group] ? "+" : "−"} ${group}`);
    else if (field === "name_parts" && value) texts = [partsOf(value)];
    else if (value && typeof value === "object")
      texts = Object.values(value).map((entry) => (entry && typeof entry === "object" ? partsOf(entry) : textOf(entry)));
    return texts.map((text) => [nameOf(field), text]);
  });
}

/** Shows all of an edit, so that a person can copy it. @param {{ edit: PendingEdit }} properties */
function What({ edit }) {
  const { key, contact, name, by, text, at } = edit;
  /** @type {{ add?: unknown[], remove?: unknown[] }} */
  const { add = [], remove = [] } = (edit.collection === "sets" && edit.patch) || {};
  const [member] = [...add, ...remove];
  return html`<p class="what">
      <strong>${contact?.name ?? name ?? key}</strong> ${by && `${by < 0 ? "−" : "+"}${Math.abs(by)}`}
      ${(edit.op === "delete" || remove.length > 0) && t.common.delete} ${member !== undefined && html`<${Value} value=${member} />`}
      <span class="muted"><${Ago} at=${at} /></span>
    </p>
    ${text !== undefined && html`<textarea class="mono" readonly rows="4" aria-label=${t.keys.value} value=${text}></textarea>`}
    ${(member === undefined ? rowsOf(edit) : []).map(
      ([field, text]) => html`<p class="change"><span class="muted">${field}</span> <span class="note-text">${text}</span></p>`,
    )}`;
}
