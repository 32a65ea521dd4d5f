// What the views of data and topics have in common: a list that is filtered by its first letters, and beside it the chosen
// item or a new one.
import { ConflictCount } from "../../counts.js";
import { DATA, mayOpen } from "../../data.js";
import { List, useRows } from "../../list.js";
import { t } from "../../texts/views.js";
import { Empty, Failure, go, html, Icon, link, NewLink } from "../../ui.js";
import { useState } from "../../vendor/hooks.js";

/** The most letters of a name. */
const MAX_NAME = { counters: 1_024, keys: 1_024, sets: 512, topics: 128 };

/**
 * @typedef {object} Browsed
 * @property {keyof typeof MAX_NAME} name The view. Its texts have the same name.
 * @property {string[]} route What is chosen: `id` and the id of an item, or `new`.
 * @property {(prefix: string, cursor: string | null) => Promise<{ items: any[], next: string | null }>} read
 * @property {(item: any) => string} idOf
 * @property {(item: any) => any} detail What is shown to the right of an item in the list.
 * @property {any} Item The view of an item. Its `name` is the id.
 * @property {any} [New] The view for a new item. Most items begin with their name alone.
 */

/** @param {Browsed} properties */
export function Browser({ name, route: [kind = "", id = ""], read, idOf, detail, Item, New }) {
  const texts = t[name];
  const [prefix, setPrefix] = useState("");
  const rows = useRows((cursor) => read(prefix, cursor), [prefix]);
  const isEmpty = rows && rows.length === 0 && rows.isDone && !rows.error;
  const row = (/** @type {any} */ item) =>
    html`<span class="row-name mono">${idOf(item)}</span><span class="row-value">${detail(item)}</span>`;
  return html`<div class=${`split ${kind ? "chosen" : ""}`}>
    <h1 class="visually-hidden">${t.nav[name]}</h1>
    <section class="side" aria-label=${t.nav[name]}>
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
      ${name !== "topics" && html`<${Kinds} chosen=${name} />`}
      ${rows && html`<${Failure} error=${rows.error} />`}
      ${isEmpty && html`<${Empty} title=${texts.empty} help=${texts.emptyHelp} />`}
      ${
        rows &&
        rows.length > 0 &&
        html`<${List}
          ...${{ rows, height: 40, label: t.nav[name], idOf, children: row }}
          selected=${kind === "id" ? id : undefined}
          open=${(/** @type {any} */ item) => go(name, "id", idOf(item))}
        />`
      }
    </section>
    <section class="detail">
      ${kind && html`<a class="back" href=${link(name)}><${Icon} name="back" />${t.nav[name]}</a>`}
      ${kind === "new" && html`<h2>${texts.add}</h2>${New ? html`<${New} />` : html`<${NewItem} name=${name} />`}`} ${kind === "id" && html`<${Item} key=${id} name=${id} />`}
      ${!kind && html`<${Empty} title=${texts.choose} help=${texts.chooseHelp} />`}
    </section>
  </div>`;
}

/** The kinds of data to choose from. @param {{ chosen: string }} properties */
export function Kinds({ chosen }) {
  return html`<nav class="tasks" aria-label=${t.nav.data}>
    ${DATA.filter((view) => mayOpen(view)).map(
      (kind) =>
        html`<a href=${link(kind)} aria-current=${kind === chosen ? "page" : undefined}>${t.nav[kind]}${kind === "maps" && kind !== chosen && html`<${ConflictCount} collection="maps" />`}</a>`,
    )}
  </nav>`;
}

/** Asks for the name of a new item, and opens it. @param {{ name: Browsed["name"] }} properties */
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
