// Work without a network: whether it is possible here, what waits, and what was refused.
import { editedMember, isRemoval } from "../../../../../clients/javascript/src/copy/edits.js";
import { discard, forget, resend, retry } from "../../../../../clients/javascript/src/copy/sync/pending.js";
import { formatJson } from "../../../../../clients/javascript/src/util.js";
import { copy, describeRefusal, mayWrite } from "../data.js";
import { t } from "../texts/views.js";
import { chooseLanguage, LANGUAGES, language } from "../texts.js";
import { Ago, Empty, Failure, html, link, nameOfCollection, useCopyState, useData } from "../ui.js";
import { Value } from "./contacts/conflicts.js";
import { patchRows } from "./maps/values.js";
import { Discard } from "./pending.js";

/** @typedef {import("../../../../../clients/javascript/src/client.js").PendingEdit} PendingEdit */

/**
 * @typedef {object} Item A pending change, or an edit that is set aside.
 * @property {string} id
 * @property {import("../../../../../clients/javascript/src/client.js").Edit[]} edits
 * @property {string} [reason]
 * @property {string} [href] The record on which the person can correct it.
 * @property {(tables: any) => unknown} send
 * @property {(tables: any) => unknown} drop
 */

/** @returns {Promise<Item[]>} */
async function readItems() {
  const [pending = [], setAside = []] = await Promise.all([copy?.pending(), copy?.setAside()]);
  /** @type {Item[]} */
  const changes = pending.map((change) => ({
    id: change.edits[0].id,
    edits: change.edits,
    reason: change.refusal && describeRefusal(change.refusal),
    href: { contacts: link("contacts", "id", change.key, "edit"), maps: link("maps", "id", change.key) }[change.collection],
    send: (tables) => retry(tables, change),
    drop: (tables) => discard(tables, change),
  }));
  return changes.concat(
    setAside.map(({ seq, edit, isDraft }) => ({
      id: String(seq),
      edits: [edit],
      reason: isDraft ? t.offline.draft : t.offline.set_aside,
      send: (tables) => resend(tables, seq),
      drop: (tables) => forget(tables, seq),
    })),
  );
}

export default function Device() {
  const state = useCopyState();
  const { data: items = [] } = useData(readItems, []);
  const failed = items.filter(({ reason }) => reason);
  const waiting = items.filter(({ reason }) => !reason);
  const cards = (/** @type {Item[]} */ items) =>
    html`<ul class="cards">${items.map((item) => html`<${Card} key=${item.id} item=${item} />`)}</ul>`;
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
    </header>
    <p class=${`summary ${isReady ? "online" : "waiting"}`}>
      <span class="dot"></span>${isReady ? t.offline.ready : t.offline.insecure}
    </p>
    <p class="muted">${isReady ? t.offline.copy : t.offline.insecureHelp}</p>
    ${state && state.partial.length > 0 && html`<p class="muted">${t.offline.tooLarge}: ${state.partial.map(nameOfCollection).join(", ")}</p>`}
    ${state?.syncedAt && html`<p class="muted">${t.offline.synced}: <${Ago} at=${state.syncedAt} /></p>`}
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

/** @param {Item[]} items */
async function sendAgain(items) {
  for (const { send } of items) await copy?.changeQueue(send);
}

/** @param {{ item: Item }} properties */
function Card({ item }) {
  const { edits, reason, href, drop } = item;
  return html`<li class="card">
    ${edits.map((edit) => html`<${What} edit=${edit} />`)}
    ${reason && html`<p class="note">${reason}</p>`}
    <div class="actions">
      ${reason && mayWrite && html`<button type="button" onClick=${() => sendAgain([item])}>${t.offline.resend}</button>`}
      ${reason && mayWrite && href && html`<a class="button" href=${href}>${t.common.edit}</a>`}
      <${Discard} drop=${drop} />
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
  const member = edit.collection === "sets" ? editedMember(edit) : undefined;
  return html`<p class="what">
      <strong>${contact?.name ?? name ?? key}</strong> ${by && `${by < 0 ? "−" : "+"}${Math.abs(by)}`}
      ${isRemoval(edit) && t.common.delete} ${member !== undefined && html`<${Value} value=${member} />`}
      <span class="muted"><${Ago} at=${at} /></span>
    </p>
    ${text !== undefined && html`<textarea class="mono" readonly rows="4" aria-label=${t.keys.value} value=${text}></textarea>`}
    ${(member === undefined ? rowsOf(edit) : []).map(
      ([field, text]) => html`<p class="change"><span class="muted">${field}</span> <span class="note-text">${text}</span></p>`,
    )}`;
}
