// An admin writes the schema of a prefix, and can check the stored maps against it first. Others only read it.
import { isSame } from "../../../../../../clients/javascript/src/client.js";
import { formatJson, readJson } from "../../../../../../clients/javascript/src/util.js";
import { grapevine, mayManage } from "../../data.js";
import { texts } from "../../texts/maps.js";
import { t } from "../../texts/views.js";
import { ask, Failure, go, html, link, notify, useAction } from "../../ui.js";
import { useUnsaved } from "../../unsaved.js";
import { useRef, useState } from "../../vendor/hooks.js";
import { useIsOpen } from "./panel.js";
import { readSchemas } from "./schemas.js";
import { formatPath } from "./values.js";
import { formatViolation, pathOf } from "./violations.js";

/** @typedef {{ key: string, errors: import("./violations.js").Violation[] }} InvalidRecord */

/** A check ends when it has found more invalid maps than this. */
const MAX_REPORTED = 100;

/** @param {string} text @returns {object} */
function parseSchema(text) {
  try {
    return readJson(text);
  } catch (error) {
    // Only some browsers name the line, and not for each error.
    throw new Error(texts.notJson(/\bline (\d+) column \d+[^"]*$/.exec(String(error))?.[1]));
  }
}

/** A node names the wrong part of a schema with a JSON pointer. @param {any} error */
function explain(error) {
  if (error?.field !== "schema") return error;
  const reason = String(error.message).replace(/^in the schema, /, "");
  return texts.badSchema(reason.replace(/^\/\S*/, (path) => formatPath(pathOf({ path, reason }))));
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

  const isOpen = useIsOpen();
  const latest = useRef({ prefix, draft });
  latest.current = { prefix, draft };

  /** Closes the editor, unless the person has typed since the click. @param {object | undefined} schema The stored one. */
  const finish = (schema) => {
    changed();
    if (latest.current.prefix !== prefix) return;
    if (latest.current.draft !== draft) return setDraft((typed) => typed && { ...typed, base: schema });
    setDraft(undefined);
    if (isOpen()) go("maps");
  };
  const save = async () => {
    const json = parseSchema(text);
    // `stored` can be some seconds old.
    const current = (await readSchemas()).find((schema) => schema.prefix === prefix);
    const isUnseen = current && !isSame(current.schema, base) && !isSame(current.schema, json);
    if (isUnseen && !(await ask(texts.confirmReplaceSchema(prefix), { yes: t.common.save, no: t.unsaved.stay }))) return;
    await grapevine.schemas.put(prefix, json);
    notify(t.common.saved);
    finish(json);
  };
  const check = async () => setReport({ prefix, text, records: await findInvalid(prefix, parseSchema(text)) });
  const remove = async () => {
    if (!(await ask(texts.confirmDeleteSchema(prefix), { help: texts.deleteSchemaHelp, yes: t.common.delete }))) return;
    await grapevine.schemas.delete(prefix);
    finish(undefined);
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
        <${Failure} error=${explain(error)} />
        <div role="status">${isRunning ? texts.loading : report?.text === text && report.prefix === prefix && html`<${Report} records=${report.records} schema=${parseSchema(text)} />`}</div>
        ${
          mayManage &&
          html`<div class="actions">
            <button name="check" aria-disabled=${isRunning}>${texts.check}</button>
            <button class="main" aria-disabled=${isRunning}>${t.common.save}</button>
            ${stored && html`<button type="button" class="danger" onClick=${() => run(remove)}>${t.common.delete}</button>`}
          </div>`
        }
      </div>
    </form>`;
}

/** @param {{ records: InvalidRecord[], schema: object }} properties */
function Report({ records, schema }) {
  if (records.length === 0) return texts.allValid;
  const schemas = [{ prefix: "", schema, indexes: [] }];
  return html`<p class="note">${texts.wouldBeInvalid(records.length > MAX_REPORTED ? `${MAX_REPORTED}+` : String(records.length))}</p>
    <ul class="problems">
      ${records.slice(0, MAX_REPORTED).map(({ key, errors }) => html`<li><a class="mono" href=${link("maps", "id", key)}>${key}</a><span>${errors.map((error) => formatViolation(error, schemas)).join("; ")}</span></li>`)}
    </ul>`;
}
