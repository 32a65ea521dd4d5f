// The actions on several contacts at once.
import { uuid } from "../../../../../../clients/javascript/src/util.js";
import { useSummary } from "../../counts.js";
import { copy, edit, grapevine, isUnreachable, listContacts, mayWrite, saveFile } from "../../data.js";
import { attempt } from "../../errors.js";
import { t } from "../../texts/views.js";
import { ask, describe, go, html, IconButton, notify, useAction } from "../../ui.js";
import { useEffect, useRef, useState } from "../../vendor/hooks.js";
import { MAX_SELECTED } from "../../views/contacts.js";
import { useCurrent } from "../use_current.js";
import { exportContacts } from "./export.js";

/** @typedef {import("../../../../../../clients/javascript/src/client.js").Contact} Contact */

/** Maximum number of edits in a request. */
const MAX_EDITS = 500;
/** Maximum number of ids in the address of an export. A proxy may refuse a longer one. */
const MAX_EXPORTED = 50;
/** Maximum number of contacts that are merged at once. */
const MAX_MERGED = 20;
/** Maximum number of names in the question before a deletion. */
const MAX_NAMED = 5;

/**
 * @param {{ selection: Map<string, Contact>, query: { q: string, group: string }, check: (contacts: Contact[], isChecked: boolean) => void, close: () => void }} properties
 */
export default function Selection({ selection, query, check, close }) {
  const contacts = [...selection.values()];
  const [isGrouping, setGrouping] = useState(false);
  const { run: runAction, isRunning } = useAction();
  // The bar has no room for an error.
  const run = (/** @type {() => Promise<unknown>} */ act) =>
    runAction(() => attempt(act).catch((error) => notify(describe(error))));
  const current = useCurrent({ selection, query });
  /** Ends the selection, unless the person has selected more while a node responded. */
  const finish = () => (current.current?.selection === selection ? close() : current.current && check(contacts, false));
  const selectAll = async () => {
    for await (const items of pagesOf(query)) {
      if (current.current?.query.q !== query.q) return;
      check(items, true);
    }
  };
  const remove = async () => {
    const listed = await onlyListed(contacts, query);
    const hidden = contacts.length - listed.length;
    if (listed.length === 0) return notify(t.selection.allHidden);
    const names = listed.slice(0, MAX_NAMED).map(({ name }) => name);
    const help = [
      `${names.join(", ")}${listed.length > MAX_NAMED ? ", …" : "."}`,
      hidden > 0 && t.selection.hidden(hidden),
      t.contacts.confirmDeleteHelp,
    ];
    const question = t.selection.confirmDelete(listed.length);
    if (!(await ask(question, { help: help.filter(Boolean).join(" "), yes: t.common.delete }))) return;
    const { ids, isSent } = await editAll(listed, { op: "delete" });
    const undo = { label: t.common.undo, act: () => grapevine.trash.restore(ids) };
    notify(report(t.selection.deleted(ids.length), listed.length - ids.length), isSent && ids.length > 0 ? undo : undefined);
    finish();
  };
  const setGroup = async (/** @type {string} */ group, /** @type {boolean} */ isMember) => {
    setGrouping(false);
    const { ids } = await editAll(contacts, { op: "patch", patch: { groups: { [group]: isMember } } });
    notify(report(t.selection[isMember ? "added" : "removed"](ids.length, group), contacts.length - ids.length));
    finish();
  };
  const download = async () => {
    const files = [];
    for (const part of chunks([...selection.keys()], MAX_EXPORTED))
      files.push(await exportContacts({ format: "vcard3", ids: part.join() }));
    await saveFile(new Blob(files, { type: "text/vcard" }), "contacts.vcf");
  };
  const merge = () => {
    go("contacts", "merge", ...selection.keys());
    close();
  };
  const disabled = isRunning || contacts.length === 0;
  const mayMerge = !isRunning && contacts.length > 1 && contacts.length <= MAX_MERGED;
  return html`<${IconButton} icon="close" label=${t.selection.end} onClick=${close} />
    <p class="grow list-count" role="status"><strong>${t.selection.count(contacts.length)}</strong></p>
    <${IconButton} icon="all" label=${t.selection.all} disabled=${isRunning} onClick=${() => run(selectAll)} />
    ${
      mayWrite &&
      html`<${IconButton} icon="group" label=${t.selection.groups} disabled=${disabled} onClick=${() => setGrouping(true)} />
        <${IconButton} icon="merge" label=${t.merge.merge} disabled=${!mayMerge} onClick=${merge} />`
    }
    <${IconButton} icon="download" label=${t.contacts.export} disabled=${disabled} onClick=${() => run(download)} />
    ${mayWrite && html`<${IconButton} icon="trash" label=${t.common.delete} disabled=${disabled} onClick=${() => run(remove)} />`}
    ${
      isGrouping &&
      html`<${GroupDialog}
        contacts=${contacts}
        choose=${(/** @type {string} */ group, /** @type {boolean} */ isMember) => run(() => setGroup(group, isMember))}
        cancel=${() => setGrouping(false)}
      />`
    }`;
}

/** Returns the pages of a list, up to the size of the largest selection. @param {{ q: string, group: string }} query */
async function* pagesOf(query) {
  let [cursor, count] = [/** @type {string | null} */ (null), 0];
  do {
    const { items, next } = await listContacts(query, cursor);
    yield items;
    [cursor, count] = [next, count + items.length];
  } while (cursor && count < MAX_SELECTED);
}

/**
 * Leaves out the contacts that the search hides. They stay selected, so that a person can collect contacts for a merge or a group.
 * @param {Contact[]} contacts
 * @param {{ q: string, group: string }} query
 */
async function onlyListed(contacts, query) {
  if (!query.q) return contacts;
  const found = new Set();
  for await (const items of pagesOf(query)) for (const { id } of items) found.add(id);
  return contacts.filter(({ id }) => found.has(id));
}

/** @param {{ contacts: Contact[], choose: (group: string, isMember: boolean) => void, cancel: () => void }} properties */
function GroupDialog({ contacts, choose, cancel }) {
  const dialog = useRef(/** @type {HTMLDialogElement | null} */ (null));
  useEffect(() => dialog.current?.showModal(), []);
  const create = (/** @type {any} */ event) => {
    event.preventDefault();
    choose(event.target.elements.group.value.trim(), true);
  };
  const row = (/** @type {{ name: string }} */ { name }) => {
    const members = contacts.filter(({ groups }) => groups.includes(name)).length;
    const button = (/** @type {string} */ text, /** @type {boolean} */ isMember) =>
      html`<button type="button" class="link" aria-label=${`${text}: ${name}`} onClick=${() => choose(name, isMember)}>${text}</button>`;
    return html`<li>
      <span class="grow">${name}</span>
      ${members > 0 && button(t.common.remove, false)} ${members < contacts.length && button(t.common.add, true)}
    </li>`;
  };
  return html`<dialog ref=${dialog} aria-labelledby="groups" onCancel=${cancel} onKeyDown=${(/** @type {Event} */ event) => event.stopPropagation()}>
    <h2 id="groups">${t.selection.groupsOf(contacts.length)}</h2>
    <ul class="members group-choices">${useSummary()?.groups.map(row)}</ul>
    <form onSubmit=${create}>
      <label>${t.selection.newGroup}<input name="group" autofocus required pattern=".*\\S.*" maxlength="128" autocomplete="off" /></label>
      <div class="actions">
        <button type="button" onClick=${cancel}>${t.common.cancel}</button>
        <button class="main">${t.common.add}</button>
      </div>
    </form>
  </dialog>`;
}

/**
 * Makes the same edit of many contacts: on a node, or else in the copy. Returns the ids of those that it changed. A contact
 * that somebody edited after it was selected is not deleted.
 * @param {Contact[]} contacts
 * @param {{ op: string, patch?: Record<string, any> }} change
 */
async function editAll(contacts, change) {
  const ids = [];
  let isSent = true;
  for (const part of chunks(contacts, MAX_EDITS)) {
    const now = new Date().toISOString();
    const edits = part.map(({ id, version }) => ({ ...change, collection: "contacts", key: id, id: uuid(), at: now, version }));
    // Edits that wait must stay before these.
    isSent &&= !copy?.state.waiting && copy?.state.isOnline !== false;
    try {
      /** @type {false | import("../../../../../../clients/javascript/src/api.js").MergeResults} */
      const sent = isSent && (await grapevine.request("POST", "/v1/merge", { json: { now, edits }, repeatable: true }));
      for (const { key, status, later } of sent ? sent.results : [])
        if (key && ["applied", "already_there"].includes(status) && !later?.length) ids.push(key);
    } catch (error) {
      if (!copy || !isUnreachable(error)) throw error;
      isSent = false;
    }
    for (const { id } of isSent ? [] : part) {
      await edit({ ...change, collection: "contacts", key: id }, await copy?.get("contacts", id));
      ids.push(id);
    }
  }
  return { ids, isSent };
}

/** @param {string} done @param {number} skipped */
function report(done, skipped) {
  return skipped ? `${done}. ${t.selection.skipped(skipped)}` : done;
}

/** @template T @param {T[]} items @param {number} size */
function* chunks(items, size) {
  for (let start = 0; start < items.length; start += size) yield items.slice(start, start + size);
}
