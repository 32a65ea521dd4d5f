// The trash: deleted contacts and groups, and how to restore them.
import { grapevine, mayWrite } from "../../data.js";
import { t } from "../../texts/views.js";
import { formatDuration, formatTime } from "../../texts.js";
import { Ago, ask, Empty, Failure, go, html, Icon, notify, useAction, useData } from "../../ui.js";
import { useState } from "../../vendor/hooks.js";
import { Avatar } from "../../views/avatar.js";
import { occupation } from "./contact_details.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").TrashEntry} TrashEntry */

/** The number of entries that the list begins with, and that "Show more" adds. */
const PAGE_ENTRIES = 50;
/** Maximum number of entries in the list. A search finds the others. */
const MAX_ENTRIES = 1_000;
const HOUR_MS = 3_600_000;

/** Reads the first `limit` entries. A node may send fewer in a page. @param {string} q @param {number} limit */
async function readTrash(q, limit) {
  let page = await grapevine.trash.list({ q, limit });
  while (page.next && page.items.length < limit) {
    const more = await grapevine.trash.list({ q, limit: limit - page.items.length, cursor: page.next });
    page = { ...more, items: [...page.items, ...more.items] };
  }
  return { ...page, q };
}

export default function Trash() {
  const [q, setQuery] = useState("");
  const [limit, setLimit] = useState(PAGE_ENTRIES);
  const { data, error, reload } = useData(() => readTrash(q, limit), [q, limit]);
  const isEmpty = !error && data?.items.length === 0;
  return html`<h2>${t.contacts.trash}</h2>
    ${data && html`<p class="muted">${t.trash.retention(formatDuration(data.retention_s * 1_000))}</p>`}
    <${Failure} error=${error} />
    ${
      data &&
      (isEmpty && !data.q && !q
        ? html`<${Empty} title=${t.trash.empty} help=${t.trash.emptyHelp} />`
        : html`${mayWrite && html`<${RestoreSince} restored=${reload} />`}
          <input type="search" placeholder=${t.trash.search} aria-label=${t.trash.search} maxlength="64" value=${q} onInput=${(/** @type {any} */ event) => setQuery(event.target.value)} />
          ${isEmpty && html`<${Empty} title=${t.contacts.notFound} help=${t.contacts.notFoundHelp} />`}
          <ul class="trash">${data.items.map((entry) => html`<${Entry} key=${entry.id} entry=${entry} restored=${reload} />`)}</ul>`)
    }
    ${
      data?.next &&
      (limit < MAX_ENTRIES
        ? html`<button type="button" onClick=${() => setLimit(limit + PAGE_ENTRIES)}>${t.sets.more}</button>`
        : html`<p class="muted">${t.trash.more}</p>`)
    }`;
}

/** @param {{ entry: TrashEntry, restored: () => void }} properties */
function Entry({ entry: { id, name, deleted_at, node, author, merged_into, contact }, restored }) {
  const { run, isRunning, error } = useAction();
  const restore = async () => {
    await grapevine.trash.restore([id]);
    const open = () => (contact ? go("contacts", "id", id) : go("contacts", "group", name));
    notify(t.trash.restored(name), { label: t.trash.open, act: open });
    restored();
  };
  return html`<li>
    <div class="person">
      ${contact ? html`<${Avatar} contact=${{ id, name }} />` : html`<span class="avatar" title=${t.trash.group}><${Icon} name="group" /></span>`}
      <span class="row-text">
        <span class="row-name">${name} <span class="muted">${contact ? occupation(contact) : t.trash.group}</span></span>
        <span class="row-more">${merged_into ? t.trash.merged : t.history.removed} <${Ago} at=${deleted_at} /> ${t.history.by(author, node)}</span>
      </span>
      ${mayWrite && html`<button type="button" aria-label=${`${t.trash.restore}: ${name}`} disabled=${isRunning} onClick=${() => run(restore)}>${t.trash.restore}</button>`}
    </div>
    <${Failure} error=${error} />
  </li>`;
}

/** @param {{ restored: () => void }} properties */
function RestoreSince({ restored }) {
  const [since, setSince] = useState(() => localTime(new Date(Date.now() - HOUR_MS)));
  const [count, setCount] = useState(/** @type {number | undefined} */ (undefined));
  const { run, isRunning, error } = useAction();
  const restore = async () => {
    setCount(undefined);
    if (!(await ask(t.trash.confirm(formatTime(since)), { help: t.trash.confirmHelp, yes: t.trash.restoreAll }))) return;
    setCount(0);
    const { contacts, groups } = await grapevine.trash.restoreSince(since, { onProgress: ({ contacts }) => setCount(contacts) });
    notify(t.trash.restoredAll(contacts, groups));
    restored();
  };
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    run(restore);
  };
  return html`<form class="card restore-since" onSubmit=${submit}>
    <label class="grow">
      ${t.trash.since}
      <input type="datetime-local" required value=${since} onInput=${(/** @type {any} */ event) => setSince(event.target.value)} />
    </label>
    <button aria-disabled=${isRunning}>${t.trash.restoreAll}</button>
    ${isRunning && count !== undefined && html`<p role="status">${t.trash.restoredAll(count, 0)}…</p>`}
    <${Failure} error=${error} />
  </form>`;
}

/** Returns a time in the form of an input field: local, and without seconds. @param {Date} time */
function localTime(time) {
  return new Date(time.getTime() - time.getTimezoneOffset() * 60_000).toISOString().slice(0, 16);
}
