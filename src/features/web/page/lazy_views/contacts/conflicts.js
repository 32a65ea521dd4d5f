// Conflicts: two values of one field, side by side, until somebody chooses.
import { grapevine, mayWrite } from "../../data.js";
import { t } from "../../texts/views.js";
import { formatBirthday, formatLabel, formatSize } from "../../texts.js";
import { Ago, describe, Empty, Failure, html, link, notify, useAction, useData } from "../../ui.js";
import { addressLines } from "./contact_details.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").Conflict} Conflict */

/** Returns the first page that has conflicts. In a large address book, earlier pages can be empty. */
async function firstConflicts() {
  let page = await grapevine.contacts.conflicts();
  while (page.next && page.items.length === 0) page = await grapevine.contacts.conflicts(undefined, { cursor: page.next });
  return page;
}

/** The conflicts of all contacts. */
export default function Conflicts() {
  const { data, error, reload } = useData(firstConflicts, []);
  // After an error, the data is old.
  const isEmpty = !error && data?.items.length === 0;
  return html`<h2>${t.conflicts.title}</h2>
    <${Failure} error=${error} />
    ${isEmpty ? html`<${Empty} title=${t.conflicts.empty} help=${t.conflicts.emptyHelp} />` : html`<p class="muted">${t.conflicts.help}</p>`}
    ${data?.items.map((conflict) => html`<${OfContact} key=${conflict.key + conflict.id} conflict=${conflict} isNamed changed=${reload} />`)}
    ${data?.next && html`<p class="muted">${t.conflicts.more}</p>`}`;
}

/** The conflicts of one contact. @param {{ id: string, changed: () => void }} properties */
export function ContactConflicts({ id, changed }) {
  const { data, error, reload } = useData(() => grapevine.contacts.conflicts(id), [id]);
  const settled = () => {
    reload();
    changed();
  };
  if (!data?.items.length) return error ? html`<p class="note">${t.conflicts.notLoaded} ${describe(error)}</p>` : null;
  return html`<section class="conflicts" aria-label=${t.conflicts.title}>
    <p>${t.conflicts.help}</p>
    ${data.items.map((conflict) => html`<${OfContact} key=${conflict.id} conflict=${conflict} changed=${settled} />`)}
  </section>`;
}

/** @param {{ conflict: Conflict, isNamed?: boolean, changed: () => void }} properties */
function OfContact({ conflict, isNamed, changed }) {
  const { key: contact, field, id, shown: winner } = conflict;
  const title = html`${isNamed && html`<a href=${link("contacts", "id", contact)}><${ContactName} id=${contact} /></a> · `}
    ${t.fields[/** @type {keyof typeof t.fields} */ (field)] ?? field}`;
  const settle = (/** @type {boolean} */ isOther) => grapevine.contacts[isOther ? "choose" : "dismiss"](contact, id);
  return html`<${Choice} ...${{ title, field, winner, other: conflict, settle, changed }} />`;
}

/**
 * Two values, side by side.
 * @typedef {{ value: any, deleted?: boolean, node?: string | null, author?: string | null, at?: string | null }} Side
 * @param {{ title: any, field?: string, winner: Side, other: Side, settle: (isOther: boolean) => Promise<unknown>, changed: () => void }} properties
 */
export function Choice({ title, field, winner, other, settle, changed }) {
  const { run, isRunning, error } = useAction();
  const keep = (/** @type {boolean} */ isOther) =>
    run(async () => {
      await settle(isOther);
      notify(t.conflicts.settled);
      changed();
    });
  const side = (
    /** @type {string} */ name,
    /** @type {Side} */ { value, deleted, node, author, at },
    /** @type {boolean} */ isOther,
  ) =>
    html`<div class="card">
      <h4>${name}</h4>
      <p class="conflict-value">${deleted ? html`<em>${t.conflicts.deleted}</em>` : html`<${Value} field=${field} value=${value} />`}</p>
      <p class="muted">${at && html`<${Ago} at=${at} />`} ${t.history.by(author, node)}</p>
      ${mayWrite && html`<button type="button" disabled=${isRunning} onClick=${() => keep(isOther)}>${t.conflicts.keep}</button>`}
    </div>`;
  return html`<div class="conflict">
    <h3>${title}</h3>
    <div class="sides">${side(t.conflicts.shown, winner, false)} ${side(t.conflicts.other, other, true)}</div>
    <${Failure} error=${error} />
  </div>`;
}

/** @param {{ id: string }} properties */
function ContactName({ id }) {
  const { data } = useData(() => grapevine.contacts.get(id), [id]);
  return data?.name ?? id;
}

/** Shows the value of any field as a text. @param {{ value: any, field?: string }} properties */
export function Value({ value, field }) {
  if (value === null || value === undefined) return "–";
  if (field === "birthday") return formatBirthday(value);
  if (field === "photo") return value.bytes ? formatSize(value.bytes) : (value.uri ?? t.fields.photo);
  if (value === true) return "✓";
  if (Array.isArray(value)) return value.join(", ");
  if (typeof value !== "object") return String(value);
  const { id, e164, label, ...rest } = value;
  const parts = field === "addresses" ? [addressLines(value).replaceAll("\n", ", ")] : Object.values(rest);
  const texts = parts.filter((part) => typeof part === "string");
  return [label && `${formatLabel(String(label))}:`, ...texts].filter(Boolean).join(" ");
}
