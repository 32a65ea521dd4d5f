// An admin writes the schema of a prefix, and can check the stored maps against it first. Others only read it.
import { isSame } from "../../../../../../clients/javascript/src/copy/merge_patch.js";
import { formatJson, readJson } from "../../../../../../clients/javascript/src/util.js";
import { grapevine, mayManage } from "../../data.js";
import { texts } from "../../texts/maps.js";
import { t } from "../../texts/views.js";
import { ask, Failure, go, html, link, notify, useAction } from "../../ui.js";
import { useUnsaved } from "../../unsaved.js";
import { useState } from "../../vendor/hooks.js";
import { formatViolation } from "./schemas.js";

/** @typedef {{ key: string, errors: import("./schemas.js").Violation[] }} InvalidRecord */

/** A check ends when it has found more invalid maps than this. */
const MAX_REPORTED = 100;

/** @param {string} text @returns {object} */
function parseSchema(text) {
  try {
    return readJson(text);
  } catch (error) {
    throw new Error(`${texts.notJson} ${/** @type {Error} */ (error).message}`);
  }
}

/** @param {string} prefix @param {object} json */
async function findInvalid(prefix, json) {
  const records = [];
  let cursor = null;
  do {
    /** @type {{ items: InvalidRecord[], next: string | null }} */
    const page = await grapevine.schemas.check(prefix, json, { cursor });
    records.push(...page.items);
    cursor = page.next;
  } while (cursor && records.length <= MAX_REPORTED);
  return records;
}

/** @param {{ prefix: string, schemas: import("./schemas.js").StoredSchema[], sample: import("./columns.js").Sample, changed: () => void }} properties */
export function SchemaEditor({ prefix: initial, schemas, sample, changed }) {
  const [prefix, setPrefix] = useState(initial);
  // `base` is the stored schema when the person began to type.
  const [draft, setDraft] = useState(/** @type {{ text: string, base: unknown } | undefined} */ (undefined));
  const [report, setReport] = useState(
    /** @type {{ prefix: string, text: string, records: InvalidRecord[] } | undefined} */ (undefined),
  );
  const { run, isRunning, error } = useAction();
  const stored = schemas.find((schema) => schema.prefix === prefix);
  const base = draft ? draft.base : stored?.schema;
  const text = draft?.text ?? formatJson(base ?? sample.draftSchema(), 2);
  useUnsaved(() => draft && {});

  const finish = () => {
    setDraft(undefined);
    changed();
    go("maps");
  };
  const save = async () => {
    const json = parseSchema(text);
    if (stored && !isSame(stored.schema, base) && !(await ask(texts.confirmReplaceSchema(prefix), { yes: t.common.save })))
      return;
    await grapevine.schemas.put(prefix, json);
    notify(t.common.saved);
    finish();
  };
  const check = async () => setReport({ prefix, text, records: await findInvalid(prefix, parseSchema(text)) });
  const remove = async () => {
    if (!(await ask(texts.confirmDeleteSchema(prefix), { help: texts.deleteSchemaHelp, yes: t.common.delete }))) return;
    await grapevine.schemas.delete(prefix);
    finish();
  };
  const submit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    run(event.submitter?.getAttribute("name") === "check" ? check : save);
  };
  const indexes = stored?.indexes.map(({ field, ready }) => (ready ? field : `${field} (${texts.building})`)).join(", ");
  return html`<h2>${texts.schema}</h2>
    ${
      schemas.some((schema) => schema !== stored) &&
      html`<nav class="chips" aria-label=${texts.schemas}>
        ${schemas.map(({ prefix }) => html`<a class="chip" href=${link("maps", "schema", prefix)}>${prefix}</a>`)}
      </nav>`
    }
    <p class="muted">${texts.schemaHelp} ${!stored && texts.proposal}</p>
    <form autocapitalize="off" onSubmit=${submit}>
      <label>${texts.schemaPrefix}<input required readonly=${!mayManage} value=${prefix} onInput=${(/** @type {any} */ event) => setPrefix(event.target.value)} /></label>
      <label>JSON Schema<textarea class="mono" rows="18" wrap="off" spellcheck=${false} readonly=${!mayManage} value=${text} onInput=${(/** @type {any} */ event) => setDraft({ text: event.target.value, base })}></textarea></label>
      ${indexes && html`<p class="muted">${texts.indexes}: ${indexes}</p>`}
      <div class="sticky">
        <${Failure} error=${error} />
        <div role="status">${isRunning ? texts.loading : report?.text === text && report.prefix === prefix && html`<${Report} records=${report.records} />`}</div>
        ${
          mayManage &&
          html`<div class="actions">
            <button name="check" disabled=${isRunning}>${texts.check}</button>
            <button class="main" disabled=${isRunning}>${t.common.save}</button>
            ${stored && html`<button type="button" class="danger" onClick=${() => run(remove)}>${t.common.delete}</button>`}
          </div>`
        }
      </div>
    </form>`;
}

/** @param {{ records: InvalidRecord[] }} properties */
function Report({ records }) {
  if (records.length === 0) return texts.allValid;
  return html`<p class="note">${texts.wouldBeInvalid(records.length > MAX_REPORTED ? `${MAX_REPORTED}+` : String(records.length))}</p>
    <ul class="problems">
      ${records.slice(0, MAX_REPORTED).map(({ key, errors }) => html`<li><a class="mono" href=${link("maps", "id", key)}>${key}</a><span>${errors.map(formatViolation).join("; ")}</span></li>`)}
    </ul>`;
}
