// Work without a network: whether it is possible here, what waits, and what became of edits.
import { editedMember, isMerged, isRemoval } from "../../../../../clients/javascript/src/copy/edits.js";
import { formatJson } from "../../../../../clients/javascript/src/util.js";
import { copy, mayWrite, readContact } from "../data.js";
import { texts } from "../texts/maps.js";
import { t } from "../texts/views.js";
import { chooseLanguage, LANGUAGES, language } from "../texts.js";
import { Ago, ask, Empty, Failure, html, link, nameOfCollection, useAction, useCopyState, useData } from "../ui.js";
import { Value } from "./contacts/conflicts.js";
import ContactForm from "./contacts/contact_form.js";
import { formatPath, patchRows, write } from "./maps/values.js";

/** @typedef {import("../../../../../clients/javascript/src/client.js").Outcome} Outcome */
/** @typedef {import("../../../../../clients/javascript/src/client.js").PendingEdit} PendingEdit */

/** @param {{ route: string[] }} properties */
export default function Offline({ route: [kind, seq] }) {
  return kind === "edit" ? html`<${Correction} key=${seq} seq=${Number(seq)} />` : html`<${Device} />`;
}

/** The form with an edit that was not applied. @param {{ seq: number }} properties */
function Correction({ seq }) {
  const load = async () => {
    const outcome = (await copy?.outcomes())?.find((outcome) => outcome.seq === seq);
    if (!outcome) throw new Error(t.errors["not-found"]);
    // A new contact can be corrected without a node.
    const found = await readContact(outcome.edit.key).catch((error) =>
      outcome.edit.contact ? undefined : Promise.reject(error),
    );
    return { outcome, contact: found?.contact };
  };
  const { data, error } = useData(load, [], { isLive: false });
  return html`<div class="page">
    <h1>${t.offline.correct}</h1>
    ${data ? html`<p class="note">${reasonOf(data.outcome)}</p><${ContactForm} ...${data} />` : html`<${Failure} error=${error} />`}
  </div>`;
}

function Device() {
  const state = useCopyState();
  const { data: edits = [] } = useData(async () => copy?.edits() ?? [], []);
  const { data: outcomes = [] } = useData(async () => copy?.outcomes() ?? [], []);
  const failed = outcomes.filter((outcome) => !isMerged(outcome));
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
      outcomes.length > 0 &&
      html`<h2>${t.offline.outcomes}</h2>
        ${failed.length > 1 && mayWrite && html`<button type="button" onClick=${() => resend(failed)}>${t.offline.resendAll}</button>`}
        <ul class="cards">${outcomes.map((outcome) => html`<${OutcomeCard} key=${outcome.seq} outcome=${outcome} />`)}</ul>`
    }
    <h2>${t.offline.waiting}</h2>
    ${edits.length === 0 && html`<${Empty} title=${t.offline.nothing} help=${t.offline.nothingHelp} />`}
    <ul class="cards">
      ${edits.map(
        (edit) =>
          html`<li class="card" key=${edit.seq}>
            <${What} edit=${edit} />
            <button type="button" class="link" onClick=${() => discard(() => copy?.drop(edit.seq))}>${t.common.discard}</button>
          </li>`,
      )}
    </ul>
  </div>`;
}

/** @param {() => unknown} act */
async function discard(act) {
  if (await ask(t.offline.confirmDiscard(1), { help: t.offline.confirmDiscardHelp, yes: t.common.discard })) await act();
}

/** @param {Outcome[]} outcomes */
async function resend(outcomes) {
  for (const { seq } of outcomes) await copy?.resend(seq);
}

/** @param {Outcome} outcome */
function reasonOf(outcome) {
  if (outcome.deleted) return texts.editHidden;
  return `${isMerged(outcome) ? t.offline.later : t.offline[/** @type {"lost"} */ (outcome.status)]} ${outcome.why ?? ""}`;
}

/** @param {{ outcome: Outcome }} properties */
function OutcomeCard({ outcome }) {
  const { seq, edit, later } = outcome;
  const { run, isRunning, error } = useAction();
  const button = (/** @type {string} */ text, /** @type {() => Promise<unknown>} */ act) =>
    html`<button type="button" disabled=${isRunning} onClick=${() => run(act)}>${text}</button>`;
  const forget = async () => copy?.forget(seq);
  const isContact = edit.collection === "contacts";
  const isMap = edit.collection === "maps";
  const actions = isMerged(outcome)
    ? html`${(isContact || isMap) && html`<a class="button" href=${link(edit.collection, "id", edit.key)}>${t.contacts.details}</a>`}
        ${button(t.offline.understood, forget)}`
    : html`${
        mayWrite &&
        html`${button(t.offline.resend, () => resend([outcome]))}
          ${isContact && edit.op !== "delete" && html`<a class="button" href=${link("offline", "edit", String(seq))}>${t.common.edit}</a>`}`
      }
      ${button(t.common.discard, () => discard(forget))}`;
  return html`<li class="card">
    <${What} edit=${edit} />
    <p class=${isMerged(outcome) ? "" : "note"}>${reasonOf(outcome)}</p>
    ${later?.map(({ field, path, value, at }) => {
      const name = isMap ? formatPath(path ?? [field]) : nameOf(field);
      const visible = isMap ? (at ? write(value) : t.conflicts.deleted) : value;
      return html`<p class="change"><span class="muted">${name}</span> <ins><${Value} value=${visible} /></ins></p>`;
    })}
    <${Failure} error=${error} />
    <div class="actions">${actions}</div>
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
