// Draws records as rows, under headers that sort them.
import { describeRefusal } from "../../data.js";
import { List } from "../../list.js";
import { texts } from "../../texts/maps.js";
import { t } from "../../texts/views.js";
import { Ago, go, html, Icon } from "../../ui.js";
import { useLayoutEffect, useRef } from "../../vendor/hooks.js";
import { cellText, cellValue, KEY, UPDATED } from "./columns.js";
import { formatViolation, pathOf } from "./schemas.js";

/** @typedef {import("./columns.js").Column} Column */
/** @typedef {import("./columns.js").MapEntry} MapEntry */
/** @typedef {import("./query.js").Query} Query */

const ROW_HEIGHT_PX = 38;
const MAX_COLUMN_CHARS = 32;

/** A header needs space for its arrow. @param {Column} column */
const widthOf = ({ title, chars }) => `min(40vw, ${Math.min(MAX_COLUMN_CHARS, Math.max(title.length + 2, chars))}ch + 20px)`;

/**
 * @param {{ rows: import("../../list.js").Rows<MapEntry>, sample: import("./columns.js").Sample, schemas: import("./schemas.js").StoredSchema[],
 *   query: Query, update: (change: Partial<Query>) => void, selected?: string, isLoading: boolean }} properties
 */
export function Table({ rows, sample, schemas, query, update, selected, isLoading }) {
  const box = useRef(/** @type {HTMLElement | null} */ (null));
  useLayoutEffect(() => void box.current?.firstElementChild?.scrollTo({ top: 0 }), [rows]);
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
      <${Marks} record=${record} />
    </div>
    ${fields.map((column) => cell(record, column))}
    <div role="gridcell" class="muted"><${Ago} at=${record.updated_at} /></div>`;
  return html`<div ref=${box} class="records" aria-busy=${isLoading} style=${`--columns: ${columns.map(widthOf).join(" ")}`}>
    <${List}
      ...${{ rows, header, selected, height: ROW_HEIGHT_PX, label: t.nav.maps, children: row }}
      idOf=${(/** @type {MapEntry} */ { key }) => key}
      open=${(/** @type {MapEntry} */ { key }) => go("maps", "id", key)}
    />
  </div>`;
}

/** @param {MapEntry} record @param {Column} column */
function cell(record, { id, isNumber }) {
  const text = cellText(cellValue(record, id));
  const error = record.errors?.find((error) => `${pathOf(error).join(".")}.`.startsWith(`${id}.`));
  return html`<div role="gridcell" class=${isNumber ? "number" : ""} aria-invalid=${error && true} title=${error?.reason ?? text}>${text}</div>`;
}

/** @param {{ record: MapEntry }} properties */
function Marks({ record: { conflicts, errors = [], pending } }) {
  const state = pending?.refusal ? describeRefusal(pending.refusal) : t.contacts.waits;
  const { title } = t.conflicts;
  return html`${conflicts > 0 && html`<b class="mark-conflict" role="img" aria-label=${title} title=${title}><${Icon} name="conflict" /></b>`}
    ${pending && html`<b class=${pending.refusal ? "mark-invalid" : "muted"} role="img" aria-label=${state} title=${state}>${pending.refusal ? "!" : "…"}</b>`}
    ${errors.length > 0 && html`<b class="mark-invalid" role="img" aria-label=${texts.invalid} title=${errors.map(formatViolation).join("\n")}>!</b>`}`;
}
