// The menu of the address book: its groups with their sizes, and its tools.
import { grapevine, LIST_WAIT_MS, mayWrite, read, signedOut } from "../data.js";
import { formatNumber, language, t } from "../texts.js";
import { html, Icon, link, onChange, useLatest } from "../ui.js";
import { useEffect, useRef } from "../vendor/hooks.js";

/** @typedef {import("../../../../../clients/javascript/src/client.js").ContactsSummary} ContactsSummary */

/** The tools, with their icons. Each has the address `contacts/NAME`. */
const TOOLS = /** @type {const} */ ({
  duplicates: "merge",
  conflicts: "conflict",
  ...(mayWrite && { import: "upload" }),
  export: "download",
  connect: "mobile",
  trash: "trash",
});
/** After counting, the page pauses for this many times as long, because counting a large book is work for the node. */
const PAUSE_FACTOR = 5;
const sorter = new Intl.Collator(language);

/** @type {ContactsSummary | undefined} */
let summary;
const counted = new EventTarget();
let [isCounting, isOutdated] = [false, false];

async function count() {
  isOutdated = true;
  if (isCounting) return;
  isCounting = true;
  while (isOutdated && !signedOut) {
    isOutdated = false;
    const start = performance.now();
    // A token for only some contacts gets no summary.
    summary = await readSummary().catch(() => undefined);
    summary?.groups.sort((one, other) => sorter.compare(one.name, other.name));
    counted.dispatchEvent(new Event("change"));
    await new Promise((resolve) => setTimeout(resolve, Math.min(5_000, (performance.now() - start) * PAUSE_FACTOR)));
  }
  isCounting = false;
}

/** Counts on a node, or in the copy. @returns {Promise<ContactsSummary>} */
function readSummary() {
  const fromCopy = async (/** @type {import("../../../../../clients/javascript/src/synced_store.js").SyncedStore} */ copy) => {
    const contacts = await copy.list("contacts");
    const names = contacts.flatMap(({ value }) => value.groups);
    const groups = [...Map.groupBy(names, (name) => name)].map(([name, { length }]) => ({ name, contacts: length }));
    return { contacts: contacts.length, groups, more: !copy.state.complete.includes("contacts") };
  };
  return read("contacts", () => grapevine.contacts.summary(), fromCopy, LIST_WAIT_MS);
}

/** The number of contacts and the groups, always the current ones. */
export function useSummary() {
  useEffect(() => {
    count();
    return onChange(count);
  }, []);
  return useLatest(counted, "change", () => summary);
}

/** The group that the list shows. It stays while a person opens its contacts. @param {string[]} route */
export function useGroup([kind = "", id = ""]) {
  const group = useRef("");
  if (kind === "group" || kind === "") group.current = id;
  return group.current;
}

/** @param {{ route: string[], group?: string }} properties */
export function ContactsMenu({ route, group: listed }) {
  const summary = useSummary();
  const chosen = useGroup(route);
  const group = listed ?? chosen;
  const tool = Object.keys(TOOLS).find((name) => name === route[0]);
  const item = (/** @type {string[]} */ path, /** @type {any} */ { icon, text, size, isCurrent }) =>
    html`<a href=${link("contacts", ...path)} aria-current=${isCurrent ? "true" : undefined} title=${text}>
      <${Icon} name=${icon} /><span>${text}</span>${size !== undefined && html` <small>${formatNumber(size)}</small>`}
    </a>`;
  return html`<div class="menu">
    <div role="group" aria-label=${t.fields.groups}>
      <p aria-hidden="true">${t.fields.groups}</p>
      ${item([], { icon: "people", text: t.contacts.all, size: summary?.contacts, isCurrent: !tool && !group })}
      ${summary?.groups.map(({ name, contacts }) =>
        item(["group", name], { icon: "group", text: name, size: contacts, isCurrent: !tool && name === group }),
      )}
    </div>
    <div role="group" aria-label=${t.contacts.tools}>
      <p aria-hidden="true">${t.contacts.tools}</p>
      ${Object.entries(TOOLS).map(([name, icon]) =>
        item([name], { icon, text: t.contacts[/** @type {"trash"} */ (name)], isCurrent: name === tool }),
      )}
    </div>
  </div>`;
}
