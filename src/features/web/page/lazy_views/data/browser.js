// The two panes of the views of counters, keys, sets and topics. The left pane lists the items whose names have a
// prefix. The right pane shows the selected item, or a form for a new one.
import { ConflictCount } from "../../counts.js";
import { DATA, mayOpen, onlyKey } from "../../data.js";
import { List, useRows } from "../../list.js";
import { texts as dataTexts } from "../../texts/data.js";
import { t } from "../../texts/views.js";
import { Empty, Failure, go, html, Icon, link, NewLink } from "../../ui.js";
import { useState } from "../../vendor/hooks.js";

/** Maximum length of a name, in characters. */
const MAX_NAME = { counters: 1_024, keys: 1_024, sets: 512, topics: 128 };

/**
 * @typedef {object} BrowserProperties
 * @property {keyof typeof MAX_NAME} name The view. Its texts have the same name.
 * @property {string[]} route `["id", ID]` for an item, `["new"]` for the form, or `[]`.
 * @property {(prefix: string, cursor: string | null) => Promise<{ items: any[], next: string | null }>} read
 * @property {(reload: () => void) => () => void} [subscribe] Follows the changes of the list. The default is `onChange`.
 * @property {(item: any) => string} idOf
 * @property {(item: any) => any} detail What is shown to the right of an item in the list.
 * @property {any} Item The view of an item. Its `name` is the id.
 * @property {any} [New] The form for a new item. The default asks only for its name.
 */

/** @param {BrowserProperties} properties */
export function Browser(properties) {
  const { name, route, Item } = properties;
  const title = html`<h1 class="visually-hidden">${t.nav[name]}</h1>`;
  // A token for one key has nothing to list.
  if (onlyKey) return html`${title}<section class="detail single"><${Item} name=${onlyKey} /></section>`;
  return html`<div class=${`split ${route[0] ? "chosen" : ""}`}>
    ${title}
    <${ListPane} ...${properties} />
    <${DetailPane} ...${properties} />
  </div>`;
}

/** @param {BrowserProperties} properties */
function ListPane({ name, route: [mode, id = ""], read, subscribe, idOf, detail }) {
  const texts = t[name];
  const [prefix, setPrefix] = useState("");
  const rows = useRows((cursor) => read(prefix, cursor), [prefix], subscribe);
  const isEmpty = rows && rows.length === 0 && rows.isDone && !rows.error;
  const row = (/** @type {any} */ item) =>
    html`<span class="row-name mono">${idOf(item)}</span><span class="row-value">${detail(item)}</span>`;
  return html`<section class="side" aria-label=${t.nav[name]}>
    <header class="bar">
      <input
        type="search"
        placeholder=${t.common.filter}
        aria-label=${t.common.filter}
        value=${prefix}
        onInput=${(/** @type {any} */ event) => setPrefix(event.target.value)}
      />
      <${NewLink} view=${name} label=${texts.add} />
    </header>
    ${name !== "topics" && html`<${CollectionTabs} current=${name} />`}
    ${rows && html`<${Failure} error=${rows.error} />`}
    ${isEmpty && html`<${Empty} title=${prefix ? dataTexts.noMatch : texts.empty} help=${prefix ? dataTexts.noMatchHelp : texts.emptyHelp} />`}
    ${
      rows &&
      rows.length > 0 &&
      html`<${List}
        ...${{ rows, height: 40, label: t.nav[name], idOf, children: row }}
        selected=${mode === "id" ? id : undefined}
        open=${(/** @type {any} */ item) => go(name, "id", idOf(item))}
      />`
    }
  </section>`;
}

/** @param {BrowserProperties} properties */
function DetailPane({ name, route: [mode, id = ""], Item, New }) {
  const texts = t[name];
  const form = New ? html`<${New} />` : html`<${NewItem} name=${name} />`;
  return html`<section class="detail">
    ${mode && html`<a class="back" href=${link(name)}><${Icon} name="back" />${t.nav[name]}</a>`}
    ${mode === "new" && html`<h2>${texts.add}</h2>${form}`}
    ${mode === "id" && html`<${Item} key=${id} name=${id} />`}
    ${!mode && html`<${Empty} title=${texts.choose} help=${texts.chooseHelp} />`}
  </section>`;
}

/** Links to the views of the collections that the user may open. @param {{ current: string }} properties */
export function CollectionTabs({ current }) {
  const tabs = DATA.filter((view) => mayOpen(view)).map((view) => {
    const isCurrent = view === current;
    const conflicts = view === "maps" && !isCurrent && html`<${ConflictCount} collection="maps" />`;
    return html`<a href=${link(view)} aria-current=${isCurrent ? "page" : undefined}>${t.nav[view]}${conflicts}</a>`;
  });
  return html`<nav class="tasks" aria-label=${t.nav.data}>${tabs}</nav>`;
}

/** Asks for the name of a new item, and opens it. @param {{ name: BrowserProperties["name"] }} properties */
function NewItem({ name }) {
  const submit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    go(name, "id", String(new FormData(/** @type {HTMLFormElement} */ (event.target)).get("name")));
  };
  return html`<form onSubmit=${submit}>
    <label
      >${t.common.name}<input
        name="name"
        required
        maxlength=${MAX_NAME[name]}
        pattern=${name === "topics" ? "[^\\/]+" : undefined}
        autofocus
        autocomplete="off"
    /></label>
    <div class="actions"><button class="main">${t.common.add}</button></div>
  </form>`;
}
