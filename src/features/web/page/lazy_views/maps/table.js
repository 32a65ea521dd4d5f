// Draws records as rows, under headers that sort them.
import { describeRefusal } from "../../data.js";
import { List } from "../../list.js";
import { texts } from "../../texts/maps.js";
import { t } from "../../texts/views.js";
import { Ago, go, html, Icon } from "../../ui.js";
import { useRef } from "../../vendor/hooks.js";
import { cellText, cellValue, KEY, UPDATED } from "./columns.js";
import { formatViolation, pathOf } from "./violations.js";

/** @typedef {import("./columns.js").Column} Column */
/** @typedef {import("./columns.js").MapEntry} MapEntry */
/** @typedef {import("./query.js").Query} Query */
/** @typedef {import("./schemas.js").StoredSchema} StoredSchema */

const ROW_HEIGHT_PX = 38;
const MAX_COLUMN_CHARS = 32;

/** A header needs space for its arrow. @param {Column} column */
const widthOf = ({ title, chars }) => `min(40vw, ${Math.min(MAX_COLUMN_CHARS, Math.max(title.length + 2, chars))}ch + 20px)`;

/**
 * @param {{ rows: import("../../list.js").Rows<MapEntry>, sample: import("./columns.js").Sample, schemas: StoredSchema[],
 *   query: Query, update: (change: Partial<Query>) => void, selected?: string, isLoading: boolean }} properties
 */
export function Table({ rows, sample, schemas, query, update, selected, isLoading }) {
  // The old rows stay until the new ones arrive, and need their own columns.
  const layout = useRef({ folder: "", keyChars: 0, fields: /** @type {Column[]} */ ([]) });
  if (!isLoading) layout.current = { folder: sample.folder, keyChars: sample.keyChars, fields: sample.columns(schemas) };
  const { folder, keyChars, fields } = layout.current;
  /** @type {Column[]} */
  const columns = [
    { id: KEY, title: t.keys.key, chars: keyChars + 5 },
    ...fields,
    { id: UPDATED, title: t.contacts.updated, chars: 18 },
  ];

  const header = columns.map(({ id, title, isNumber }) => {
    const isSorted = query.order === id;
    const direction = query.descending ? "descending" : "ascending";
    return html`<div key=${id} role="columnheader" class=${isNumber ? "number" : ""} aria-sort=${isSorted ? direction : undefined}>
      <button type="button" class="link" onClick=${() => update({ order: id, descending: isSorted && !query.descending })}>
        <span>${title}</span>${isSorted && html`<${Icon} name="back" />`}
      </button>
    </div>`;
  });
  const row = (/** @type {MapEntry} */ record) => html`<div role="rowheader">
      <span class="mono" title=${record.key}><bdi>${record.key.slice(folder.length) || record.key}</bdi></span>
      <${Marks} record=${record} schemas=${schemas} />
    </div>
    ${fields.map((column) => cell(record, column, schemas))}
    <div role="gridcell" class="muted"><${Ago} at=${record.updated_at} /></div>`;
  return html`<div class="records" aria-busy=${isLoading} style=${`--columns: ${columns.map(widthOf).join(" ")}`}>
    <${List}
      ...${{ rows, header, selected, height: ROW_HEIGHT_PX, label: t.nav.maps, children: row }}
      idOf=${(/** @type {MapEntry} */ { key }) => key}
      open=${(/** @type {MapEntry} */ { key }) => go("maps", "id", key)}
    />
  </div>`;
}

/** @param {MapEntry} record @param {Column} column @param {StoredSchema[]} schemas */
function cell(record, { id, isNumber }, schemas) {
  const text = cellText(cellValue(record, id));
  const error = record.errors?.find((error) => `${pathOf(error).join(".")}.`.startsWith(`${id}.`));
  return html`<div role="gridcell" class=${isNumber ? "number" : ""} aria-invalid=${error && true} title=${error ? formatViolation(error, schemas, record.fields) : text}>${text}</div>`;
}

/** @param {{ record: MapEntry, schemas: StoredSchema[] }} properties */
function Marks({ record: { conflicts, errors = [], fields, pending }, schemas }) {
  const format = (/** @type {import("./violations.js").Violation[]} */ violations) =>
    violations.map((error) => formatViolation(error, schemas, fields)).join("\n");
  const refusal = pending?.refusal;
  const reason = refusal && (refusal.errors?.length ? texts.notSaved(format(refusal.errors)) : describeRefusal(refusal));
  const state = reason ?? t.contacts.waits;
  const { title } = t.conflicts;
  return html`${conflicts > 0 && html`<b class="mark-conflict" role="img" aria-label=${title} title=${title}><${Icon} name="conflict" /></b>`}
    ${pending && html`<b class=${pending.refusal ? "mark-invalid" : "muted"} role="img" aria-label=${state} title=${state}>${pending.refusal ? "!" : "…"}</b>`}
    ${errors.length > 0 && html`<b class="mark-invalid" role="img" aria-label=${texts.invalid} title=${format(errors)}>!</b>`}`;
}
