// The maps under a prefix as a table. A panel beside it has one map, the conflicts, or a schema.
import { formatJson } from "../../../../../../clients/javascript/src/util.js";
import { ConflictCount } from "../../counts.js";
import { mayManage, onlyKey } from "../../data.js";
import { texts } from "../../texts/maps.js";
import { t } from "../../texts/views.js";
import { Empty, Failure, html, link, NewLink, useData } from "../../ui.js";
import { useLayoutEffect, useState } from "../../vendor/hooks.js";
import { CollectionTabs } from "../data/browser.js";
import { loadStyles } from "../styles.js";
import { KEY } from "./columns.js";
import { AllMapConflicts } from "./conflicts.js";
import { parseFilter } from "./filter.js";
import { useFolders } from "./folders.js";
import { NewKey } from "./new_key.js";
import { Panel } from "./panel.js";
import { useQuery } from "./query.js";
import { RecordForm } from "./record_form.js";
import { SchemaEditor } from "./schema_editor.js";
import { readSchemas, schemasOf } from "./schemas.js";
import { useRecords } from "./source.js";
import { Table } from "./table.js";

/** @typedef {import("./query.js").Query} Query */
/** @typedef {import("./schemas.js").StoredSchema} StoredSchema */

/** No event says that a schema has changed, or that an index is ready. */
const SCHEMAS_PERIOD_MS = 5_000;

await loadStyles("maps.css");

/** @param {{ route: string[] }} properties */
export default function Maps({ route }) {
  if (!onlyKey) return html`<${AllMaps} route=${route} />`;
  return html`<div class="maps only-map">
    <h1 class="visually-hidden">${t.nav.maps}</h1>
    <section class="detail" aria-label=${t.contacts.details}><${RecordForm} name=${onlyKey} schemas=${[]} /></section>
  </div>`;
}

/** @param {{ route: string[] }} properties */
function AllMaps({ route: [kind = "", id = "", conflict] }) {
  const [query, update] = useQuery();
  const stored = useData(readSchemas, [], { everyMs: SCHEMAS_PERIOD_MS, isLive: false });
  const all = stored.data ?? [];
  const schemas = schemasOf(all, query.prefix);
  const { where, problem } = parseFilter(query.filter, schemas);
  const rules = formatJson(all.map(({ prefix, schema }) => [prefix, schema]));
  const { rows, isLoading, isPartial, count, sample, cache } = useRecords(query, where ?? {}, schemas, rules);
  const isEmpty = where && !isLoading && rows?.length === 0 && rows.isDone && !rows.error;
  const isNarrowed = query.prefix || query.filter || query.invalid;
  const total = isLoading || count === undefined ? !rows?.error && texts.loading : texts.count(count);
  return html`<div class=${`maps ${kind ? "chosen" : ""}`}>
    <h1 class="visually-hidden">${t.nav.maps}</h1>
    <section class="maps-table" aria-label=${t.nav.maps}>
      <header class="bar">
        <input
          type="search"
          placeholder=${texts.prefix}
          aria-label=${texts.prefix}
          autocapitalize="off"
          value=${query.prefix}
          onInput=${(/** @type {any} */ event) => update({ prefix: event.target.value })}
        />
        <${Filter} filter=${query.filter} isValid=${Boolean(where)} update=${update} />
        <${NewLink} view="maps" label=${texts.add} />
      </header>
      <div class="maps-links">
        <${CollectionTabs} current="maps" />
        <p class="tasks">
          ${(mayManage || schemas.length > 0) && html`<a href=${link("maps", "schema", schemas.at(-1)?.prefix ?? query.prefix)} aria-current=${kind === "schema" ? "page" : undefined}>${texts.schema}</a>`}
        </p>
      </div>
      <${Prefixes} prefix=${query.prefix} schemas=${all} sampled=${sample.folders} update=${update} />
      <${Failure} error=${problem ?? (!isLoading && rows?.error)} />
      ${cache?.isTruncated && html`<p class="note" role="alert">${texts.truncated}</p>`}
      ${isPartial && html`<p class="note" role="alert">${texts.partial}</p>`}
      <div class="maps-rows">
        ${where && rows && html`<${Table} ...${{ rows, sample, schemas, query, update, isLoading }} selected=${kind === "id" ? id : undefined} />`}
        ${isEmpty && html`<${Empty} title=${isNarrowed ? texts.noMatch : texts.empty} help=${isNarrowed ? texts.noMatchHelp : texts.emptyHelp} />`}
      </div>
      <footer>
        <span role="status">${where && total}</span>
        ${cache && html`<span class="muted">${texts.noIndex}</span>`}
        <a href=${link("maps", "conflicts")} aria-current=${kind === "conflicts" ? "page" : undefined}>${t.conflicts.title}<${ConflictCount} collection="maps" /></a>
        <label class="choice"><input type="checkbox" checked=${query.invalid} onChange=${() => update({ invalid: !query.invalid })} />${texts.onlyInvalid}</label>
      </footer>
    </section>
    ${
      kind &&
      html`<${Panel}>
        ${kind === "new" && html`<${NewKey} prefix=${query.prefix} />`}
        ${kind === "id" && html`<${RecordForm} key=${id} name=${id} schemas=${schemasOf(all, id)} chosen=${conflict} />`}
        ${kind === "conflicts" && html`<${AllMapConflicts} schemas=${all} />`}
        ${kind === "schema" && html`<${Failure} error=${stored.error} />`}
        ${kind === "schema" && stored.data && html`<${SchemaEditor} key=${id} prefix=${id} schemas=${all} sample=${sample} changed=${stored.reload} />`}
      <//>`
    }
  </div>`;
}

/**
 * A filter applies with Enter, because a half-typed one could start a long scan.
 * @param {{ filter: string, isValid: boolean, update: (change: Partial<Query>) => void }} properties
 */
function Filter({ filter, isValid, update }) {
  const [text, setText] = useState(filter);
  useLayoutEffect(() => setText(filter), [filter]);
  const type = (/** @type {any} */ { target }) => {
    setText(target.value);
    if (!target.value) update({ filter: "" });
  };
  return html`<input
    type="search"
    class="filter"
    placeholder=${texts.filterExample}
    aria-label=${texts.filter}
    aria-invalid=${!isValid}
    autocapitalize="off"
    spellcheck=${false}
    value=${text}
    onInput=${type}
    onChange=${(/** @type {any} */ event) => update({ filter: event.target.value })}
  />`;
}

/**
 * Offers the prefixes above and below the current one, and those with a schema. `sampled` has the folders of the rows
 * of the table, which follow changes.
 * @param {{ prefix: string, schemas: StoredSchema[], sampled: Set<string>, update: (change: Partial<Query>) => void }} properties
 */
function Prefixes({ prefix, schemas, sampled, update }) {
  const { folders, more } = useFolders(prefix);
  const parents = [...prefix.matchAll(/\//g)].map(({ index }) => prefix.slice(0, index + 1));
  const withSchema = schemas.map((schema) => schema.prefix.split("*")[0]);
  const choices = [...new Set(["", ...parents, ...folders, ...sampled, ...withSchema])].sort();
  if (choices.length === 1 && !more) return null;
  const choose = (/** @type {string} */ prefix) => update({ prefix, filter: "", order: KEY, descending: false });
  return html`<nav class="prefixes" aria-label=${texts.prefixes}>
    ${choices.map((choice) => html`<button key=${choice} type="button" class="link" aria-current=${choice === prefix} onClick=${() => choose(choice)}>${choice || texts.all}</button>`)}
    ${more && html`<button key="more" type="button" class="link" onClick=${more}>${texts.morePrefixes}</button>`}
  </nav>`;
}
