// The imports that can be undone, and the result of an undo.
import { grapevine } from "../../data.js";
import { attempt } from "../../errors.js";
import { texts } from "../../texts/import.js";
import { t } from "../../texts/views.js";
import { formatNumber } from "../../texts.js";
import { Ago, ask, Failure, html, link, useData, useLatest } from "../../ui.js";
import { useEffect, useRef, useState } from "../../vendor/hooks.js";
import { refreshAfterUndo } from "./import_job.js";

/** @typedef {Awaited<ReturnType<typeof grapevine.contacts.imports>>["items"][number]} Entry */
/** @typedef {Awaited<ReturnType<typeof grapevine.contacts.undoImport>>} Result */
/** @typedef {{ name: string, isRunning?: boolean, result?: Result, error?: unknown }} Undo */

/** The number of imports that the list begins with, and that "Show more" adds. */
const PAGE_ENTRIES = 10;

/** The last undo. It stays while the person opens the contacts that it lists. @type {Undo | undefined} */
let lastUndo;
const changed = new EventTarget();

/** @param {Undo} [undo] */
function setUndo(undo) {
  lastUndo = undo;
  changed.dispatchEvent(new Event("change"));
}

/** Removes the result of the last undo from the page. */
export function dismissUndo() {
  if (!lastUndo?.isRunning) setUndo(undefined);
}

/** @param {string} id @param {string} name */
async function undoImport(id, name) {
  if (!(await ask(texts.confirmUndo(name), { help: texts.undoHelp, yes: texts.undo })) || lastUndo?.isRunning) return;
  setUndo({ name, isRunning: true });
  try {
    setUndo({ name, result: await attempt(() => grapevine.contacts.undoImport(id)) });
    refreshAfterUndo();
  } catch (error) {
    setUndo({ name, error });
  }
}

export function RecentImports() {
  const undo = useLatest(changed, "change", () => lastUndo);
  const [limit, setLimit] = useState(PAGE_ENTRIES);
  const { data, error } = useData(() => grapevine.contacts.imports({ limit }), [limit, undo]);
  if (!data?.items.length) return html`<${Failure} error=${error} />`;
  return html`<h3>${texts.recent}</h3>
    <ul class="trash" aria-label=${texts.recent}>
      ${data.items.map((entry) => html`<${Row} key=${entry.id} entry=${entry} isDisabled=${undo?.isRunning} />`)}
    </ul>
    ${data.next && html`<button type="button" onClick=${() => setLimit(limit + PAGE_ENTRIES)}>${t.sets.more}</button>`}`;
}

/** @param {{ entry: Entry, isDisabled?: boolean }} properties */
function Row({ entry, isDisabled }) {
  const name = entry.name || texts.unnamed;
  return html`<li class="person">
    <span class="row-text">
      <span class="row-name">${name}</span>
      <span class="row-more"><${Ago} at=${entry.at} /> · ${t.contacts.count(entry.created)}</span>
    </span>
    <button type="button" aria-label=${`${t.common.undo}: ${name}`} disabled=${isDisabled} onClick=${() => undoImport(entry.id, name)}>
      ${t.common.undo}
    </button>
  </li>`;
}

export function LastUndo() {
  const undo = useLatest(changed, "change", () => lastUndo);
  const card = useRef(/** @type {HTMLElement | null} */ (null));
  useEffect(() => void card.current?.scrollIntoView({ block: "nearest" }), [undo]);
  if (!undo) return null;
  const { name, isRunning, result, error } = undo;
  return html`<section ref=${card} class="card" role="status">
    <h3 class="note-text">${texts[result ? "undone" : error ? "notUndone" : "undoing"](name)}</h3>
    ${isRunning && html`<progress aria-label=${texts.undo}></progress>`}
    <${Failure} error=${error} />
    ${result && html`<${UndoResult} ...${result} />`}
  </section>`;
}

/** @param {Result} result */
function UndoResult({ deleted, kept, contacts_left_out }) {
  return html`<ul class="counts">
      <li><strong>${formatNumber(deleted)}</strong> ${texts.deleted}</li>
    </ul>
    <${KeptContacts} contacts=${kept} />
    ${contacts_left_out > 0 && html`<p class="muted">${texts.more(contacts_left_out)}</p>`}`;
}

/** @param {{ contacts: Result["kept"] }} properties */
function KeptContacts({ contacts }) {
  if (contacts.length === 0) return null;
  return html`<h4>${texts.kept}</h4>
    <ul class="problems" aria-label=${texts.kept}>
      ${contacts.map(({ id, name }) => html`<li><a href=${link("contacts", "id", id)}>${name || id}</a></li>`)}
    </ul>`;
}
