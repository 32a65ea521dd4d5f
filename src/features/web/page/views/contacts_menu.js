// The menu of the address book: its groups with their sizes, and its tools.
import { ConflictCount, useSummary } from "../counts.js";
import { mayWrite } from "../data.js";
import { formatNumber, t } from "../texts.js";
import { html, Icon, link } from "../ui.js";
import { useRef } from "../vendor/hooks.js";

/** The tools, with their icons. Each has the address `contacts/NAME`. */
const TOOLS = /** @type {const} */ ({
  duplicates: "merge",
  conflicts: "conflict",
  ...(mayWrite && { import: "upload" }),
  export: "download",
  connect: "mobile",
  trash: "trash",
});

/** The group that the list shows. It stays while a person opens its contacts. @param {string[]} route */
export function useGroup([kind = "", id = ""]) {
  const group = useRef("");
  if (["group", "rename", ""].includes(kind)) group.current = id;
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
      ${path[0] === "conflicts" && html`<${ConflictCount} collection="contacts" />`}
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
