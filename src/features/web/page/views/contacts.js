// The address book: the list with its search, and beside it the contact or tool that was chosen.
import { ConflictCount, useSummary } from "../counts.js";
import { listContacts, mayWrite } from "../data.js";
import { lazy } from "../lazy.js";
import { List, useRows } from "../list.js";
import { t } from "../texts.js";
import { Empty, Failure, go, html, Icon, link, NewLink } from "../ui.js";
import { useEffect, useState } from "../vendor/hooks.js";
import { Avatar } from "./avatar.js";
import { ContactsMenu, useGroup } from "./contacts_menu.js";

/** @typedef {import("../../../../../clients/javascript/src/client.js").Contact} Contact */

/** The views that take the place of a contact. A contact has the address `contacts/id/ID`. */
const TOOLS = {
  ...(mayWrite && { import: lazy("import/import"), rename: lazy("contacts/rename_group") }),
  export: lazy("contacts/export"),
  conflicts: lazy("contacts/conflicts"),
  menu: ContactsMenu,
  duplicates: lazy("contacts/duplicates"),
  merge: lazy("contacts/merge"),
  connect: lazy("phone/connect"),
  trash: lazy("contacts/trash"),
};
const ContactForm = lazy("contacts/contact_form");
const ContactView = lazy("contacts/contact");
const Selection = lazy("contacts/selection");
/** Maximum number of selected contacts. */
export const MAX_SELECTED = 10_000;

/** @param {{ route: string[] }} properties */
export function Contacts({ route }) {
  const [kind = "", id = "", part = ""] = route;
  const [q, setQuery] = useState("");
  const group = useGroup(route);
  const rows = useRows((cursor) => listContacts({ q, group }, cursor), [q, group]);
  // Undefined while the person does not select.
  const [selection, setSelection] = useState(/** @type {Map<string, Contact> | undefined} */ (undefined));
  useEffect(() => setSelection(undefined), [group]);
  const check = (/** @type {Contact[]} */ contacts, /** @type {boolean} */ isChecked) =>
    setSelection((old) => {
      const next = new Map(old);
      for (const contact of contacts) {
        if (!isChecked) next.delete(contact.id);
        else if (next.size < MAX_SELECTED) next.set(contact.id, contact);
      }
      return next;
    });
  const close = () => setSelection(undefined);
  const beginSelection = () => {
    check([], true);
    // The button goes away, and the keys for selecting are those of the list.
    /** @type {HTMLElement | null} */ (document.querySelector(".book .list"))?.focus();
  };
  const Tool = TOOLS[/** @type {keyof typeof TOOLS} */ (kind)];
  const isChosen = Boolean(Tool) || kind === "new" || kind === "id";
  const back = group ? link("contacts", "group", group) : link("contacts");
  return html`<div class=${`split book ${isChosen ? "chosen" : ""}`}>
    <h1 class="visually-hidden">${t.nav.contacts}</h1>
    <section class="side" aria-label=${t.nav.contacts} onKeyDown=${(/** @type {KeyboardEvent} */ event) => event.key === "Escape" && close()}>
      <header class="bar">
        <a class="button square menu-link" href=${link("contacts", "menu")} title=${t.contacts.menu}>
          <${Icon} name="menu" /><span class="visually-hidden">${t.contacts.menu}</span><${ConflictCount} collection="contacts" />
        </a>
        <input
          type="search"
          placeholder=${t.contacts.search}
          aria-label=${t.contacts.search}
          value=${q}
          onInput=${(/** @type {any} */ event) => setQuery(event.target.value)}
        />
        <${NewLink} view="contacts" label=${t.contacts.add} />
      </header>
      ${
        group &&
        html`<div class="group-head">
          <strong class="row-name">${group}</strong>
          ${mayWrite && html`<a href=${link("contacts", "rename", group)}>${t.contacts.rename}</a>`}
        </div>`
      }
      <div class="list-head">
        ${
          selection
            ? html`<${Selection} ...${{ selection, query: { q, group }, check, close }} />`
            : html`<${Count} ...${{ rows, q, group }} />
              ${Boolean(rows?.length) && html`<button type="button" class="link" onClick=${beginSelection}>${t.selection.select}</button>`}`
        }
      </div>
      ${rows && html`<${Failure} error=${withSearchName(rows.error)} />`}
      ${rows?.length === 0 && !rows.error && rows.isDone && html`<${NoRows} isSearch=${Boolean(q || group)} />`}
      ${
        rows &&
        rows.length > 0 &&
        html`<${List}
          rows=${rows}
          height=${56}
          label=${t.nav.contacts}
          selected=${kind === "id" ? id : undefined}
          checked=${selection}
          check=${check}
          idOf=${(/** @type {Contact} */ contact) => contact.id}
          open=${(/** @type {Contact} */ contact) => go("contacts", "id", contact.id)}
          children=${Row}
        />`
      }
    </section>
    <section class="detail">
      ${isChosen && html`<a class="back" href=${back}><${Icon} name="back" />${group || t.nav.contacts}</a>`}
      ${Tool && html`<${Tool} key=${route.join("/")} route=${route} group=${group} />`} ${kind === "new" && html`<${ContactForm} />`}
      ${kind === "id" && html`<${ContactView} key=${id} id=${id} part=${part} back=${back} />`}
      ${!isChosen && html`<${Empty} title=${t.contacts.choose} help=${t.contacts.chooseHelp} />`}
    </section>
  </div>`;
}

/** A node refuses a search that is too long, and does not name the field. @param {any} error */
function withSearchName(error) {
  return error?.field === "q" ? `“${t.contacts.search}” ${error.message}` : error;
}

/** Says what the list shows, and how many. @param {{ rows?: { length: number, isDone: boolean, error?: unknown }, q: string, group: string }} properties */
function Count({ rows, q, group }) {
  const summary = useSummary();
  const total = group ? summary?.groups.find(({ name }) => name === group)?.contacts : summary?.contacts;
  const isCounted = !rows?.isDone && !q && total !== undefined && !summary?.more;
  const isKnown = rows && !(rows.error && rows.length === 0);
  const size = isKnown && (isCounted ? t.contacts.count(total) : t.contacts[rows.isDone ? "count" : "atLeast"](rows.length));
  return html`<p class="grow list-count">${size}</p>
    ${group && html`<a href=${link("contacts")}>${t.contacts.showAll}</a>`}`;
}

/** @param {{ isSearch: boolean }} properties */
function NoRows({ isSearch }) {
  if (isSearch) return html`<${Empty} title=${t.contacts.notFound} help=${t.contacts.notFoundHelp} />`;
  return html`<${Empty} title=${t.contacts.empty} help=${t.contacts.emptyHelp}>
    ${
      mayWrite &&
      html`<a class="button main" href=${link("contacts", "new")}>${t.contacts.add}</a>
        <a class="button" href=${link("contacts", "import")}>${t.contacts.import}</a>`
    }
  </${Empty}>`;
}

/** @param {Contact} contact */
function Row(contact) {
  const { name, organization, title, phones, conflicts } = contact;
  const phone = phones.find(({ label }) => !/fax/i.test(label ?? "")) ?? phones[0];
  const work = [title, organization].filter(Boolean).join(" · ");
  return html`<span class="row-check" data-check><${Avatar} contact=${contact} /><span class="tick"><${Icon} name="check" /></span></span>
    <span class="row-text">
      <span class="row-name">${name}</span>
      <span class="row-more">${phone && html`<span class="row-phone" dir="ltr">${phone.number}</span>`}${phone && work && " · "}${work}</span>
    </span>
    ${conflicts > 0 && html`<span class="badge">${t.contacts.conflicts}</span>`}`;
}
