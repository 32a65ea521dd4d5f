// The choices in the preview of an import. Each change makes a new preview.
import { texts } from "../../texts/import.js";
import { t } from "../../texts/views.js";
import { formatLabel } from "../../texts.js";
import { html } from "../../ui.js";
import { preview } from "./import_job.js";

/** @import { Options, Report } from "./import_job.js" */

/** The charsets of the menu, by script. */
const CHARSETS = {
  unicode: ["UTF-8", "UTF-16LE", "UTF-16BE"],
  western: ["windows-1252", "ISO-8859-15", "macintosh"],
  central: ["windows-1250", "ISO-8859-2"],
  baltic: ["windows-1257"],
  cyrillic: ["windows-1251", "KOI8-R", "KOI8-U", "IBM866"],
  greek: ["windows-1253"],
  turkish: ["windows-1254"],
  hebrew: ["windows-1255"],
  arabic: ["windows-1256"],
  vietnamese: ["windows-1258"],
  thai: ["windows-874"],
  chinese: ["GBK", "Big5"],
  japanese: ["Shift_JIS", "EUC-JP"],
  korean: ["EUC-KR"],
};
const IGNORE = "ignore";
/** The node imports a file without any of these fields only if each column has a chosen field. */
const NAME_FIELDS = ["name", "given", "family", "organization", "exported_from"];

/** @param {{ report?: Report, options: Options }} properties */
export function Charset({ report, options }) {
  const file = report?.counts.file;
  return html`<div class="cards">
    <label>
      ${texts.charset}
      <select value=${options.charset} onChange=${(/** @type {any} */ event) => preview({ charset: event.target.value })}>
        <option value="">${texts.automatic}${file && !options.charset && ` (${file.charset})`}</option>
        ${Object.entries(CHARSETS).map(([script, names]) =>
          names.map(
            (name) =>
              html`<option value=${name}>${texts.scripts[/** @type {keyof typeof CHARSETS} */ (script)]} (${name})</option>`,
          ),
        )}
      </select>
    </label>
    ${options.charset && html`<p class="note-text">${texts.checkLetters}<br /><strong>${report?.samples.join(", ")}</strong></p>`}
  </div>`;
}

/** @param {{ file: Report["counts"]["file"], options: Options }} properties */
export function Columns({ file, options }) {
  if (!file?.columns.length) return null;
  const hasUnknown = file.columns.some(({ field, example }, index) => example && !field && !options.fields[index]);
  const guessed = file.columns.flatMap(({ header, guessed }, index) => (guessed ? [header || texts.column(index + 1)] : []));
  const lacksNames =
    !file.columns.some(({ field, example }) => example && NAME_FIELDS.includes(field ?? IGNORE)) &&
    file.columns.some(({ example }, index) => example && !options.fields[index]);
  const chooseAll = () => preview({ fields: { ...file.columns.map(({ field }) => field ?? IGNORE), ...options.fields } });
  const rows = file.columns.map(({ header, field, example }, index) => {
    const value = options.fields[index] ?? field ?? IGNORE;
    const name = header || texts.column(index + 1);
    const choose = (/** @type {any} */ event) => preview({ fields: { ...options.fields, [index]: event.target.value } });
    return html`<label key=${index} class="import-column">
      <span><span class="row-name" title=${name}>${name}</span><span class="row-more" title=${example}>${example}</span></span>
      <select aria-label=${name} class=${value === IGNORE && example ? "danger" : ""} value=${value} onChange=${choose}>
        ${[...new Set([IGNORE, ...file.fields, field ?? IGNORE])].map((field) => html`<option key=${field} value=${field}>${fieldName(field)}</option>`)}
      </select>
    </label>`;
  });
  // An export of Outlook has about 90 columns, and most are empty.
  const empty = rows.filter((_, index) => !file.columns[index].example);
  return html`<section class="card">
    <h3>${texts.columns}</h3>
    ${rows.filter((row) => !empty.includes(row))}
    ${empty.length > 0 && html`<details><summary>${texts.emptyColumns} (${empty.length})</summary><div class="cards">${empty}</div></details>`}
    ${guessed.length > 0 && html`<p class="note">${texts.guessedColumns}: ${guessed.join(", ")}</p>`}
    ${lacksNames && html`<p class="note">${texts.noNames}</p><button type="button" onClick=${chooseAll}>${texts.withoutNames}</button>`}
    ${hasUnknown && html`<p class="note">${texts.unknownColumns}</p>`}
  </section>`;
}

/** Translates a value of the parameter `map` such as `phone:work`. @param {string} value */
function fieldName(value) {
  const { phones: phone, emails: email, urls: url, additional: middle } = t.fields;
  const names = new Map(Object.entries({ ...t.fields, phone, email, url, middle, ...texts.fields }));
  const [field, label] = value.split(/:(.*)/);
  const name = names.get(field) ?? field;
  return names.get(value) ?? (label ? `${name} (${formatLabel(label)})` : name);
}

/** @param {{ options: Options }} properties */
export function Group({ options }) {
  const choose = (/** @type {any} */ event) => preview({ group: event.target.value });
  return html`<label>
    ${texts.group}
    <input value=${options.group ?? ""} maxlength="128" placeholder=${texts.ownGroup} onInput=${choose} />
  </label>`;
}

/** @param {{ options: Options }} properties */
export function Restore({ options }) {
  return html`<div class=${options.restore ? "note" : ""}>
    <label class="choice">
      <input type="checkbox" checked=${options.restore} onChange=${() => preview({ restore: !options.restore })} />
      ${texts.restore}
    </label>
    <p class="muted">${texts.restoreHelp}</p>
  </div>`;
}
