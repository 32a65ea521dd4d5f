// The import of contacts from a file: first a preview, then the import and its report.
import { texts } from "../../texts/import.js";
import { t } from "../../texts/views.js";
import { Failure, html } from "../../ui.js";
import { useEffect, useRef } from "../../vendor/hooks.js";
import { openFiles, openSources, preview, startImport, TYPES, useJob } from "./import_job.js";
import { Charset, Columns, Group, Restore } from "./import_options.js";
import { Outcome, People } from "./import_report.js";
import { dismissUndo, LastUndo, RecentImports } from "./import_undo.js";

/** @import { Job } from "./import_job.js" */

export default function Import() {
  const job = useJob();
  const Step = job ? STEPS[job.phase] : Start;
  const heading = useRef(/** @type {HTMLElement | null} */ (null));
  // The button that led to this step is gone, and may have been far down. A person who types in the search keeps the focus.
  useEffect(() => {
    if (job && !document.activeElement?.matches("input")) heading.current?.focus();
  }, [Step, job?.source]);
  return html`<h2 ref=${heading} tabindex="-1">${texts.title}</h2>
    <${LastUndo} />
    <${Step} job=${job} />`;
}

const STEPS = { checking: Preview, preview: Preview, failed: Preview, importing: Progress, done: Done };

function Start() {
  return html`<p class="muted">${texts.help}</p>
    <${FileButton} text=${texts.choose} isMain />
    <${RecentImports} />
    <${RepeatHelp} />`;
}

function RepeatHelp() {
  return html`<h3>${texts.repeat}</h3>
    <p class="muted">${texts.repeatHelp}</p>
    <p class="muted">${texts.independentHelp}</p>`;
}

/** @param {{ text: string, isMain?: boolean }} properties */
function FileButton({ text, isMain }) {
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  const choose = (/** @type {any} */ { target }) => {
    dismissUndo();
    openFiles([...target.files]);
    target.value = "";
  };
  return html`<button type="button" class=${isMain ? "main" : ""} onClick=${() => input.current?.click()}>${text}</button>
    <input ref=${input} type="file" hidden multiple accept=${[...TYPES.keys()].join()} onChange=${choose} />`;
}

/** @param {{ job: Job }} properties */
function Preview({ job }) {
  const { source, queue, options, phase, report, error, progress } = job;
  const hasResult = report && !error;
  const changes = report ? report.counts.created + report.counts.updated : 0;
  const submit = () => {
    dismissUndo();
    startImport();
  };
  return html`<p class="note-text"><strong>${source.name}</strong> ${!error && html`<span class="muted">· ${texts.preview}</span>`}</p>
    ${queue.length > 0 && html`<p class="muted">${texts.queued(queue.length)}</p>`}
    ${source.type && (report || error || options.charset) && html`<${Charset} report=${report} options=${options} />`}
    ${report && html`<${Columns} file=${report.counts.file} options=${options} />`}
    ${hasResult && html`<${Outcome} title=${texts.plan} report=${report} isPreview />`}
    ${Boolean(report?.counts.created) && html`<${Group} options=${options} />`}
    ${(options.restore || Boolean(report?.counts.unchanged || report?.counts.updated)) && html`<${Restore} options=${options} />`}
    ${hasResult && html`<${People} people=${report.people} /><${RepeatHelp} />`}
    <div class="stack sticky">
      <${Failure} error=${error} />
      <div class="actions">
        ${
          error
            ? source.type && html`<button type="button" class="main" onClick=${() => preview({})}>${texts.retry}</button>`
            : html`<button type="button" class="main" disabled=${phase !== "preview" || !changes} onClick=${submit}>
              ${phase === "checking" ? texts.checking(progress) : changes ? texts.submit(changes) : texts.nothing}
            </button>`
        }
        ${queue.length > 0 && html`<button type="button" onClick=${() => openSources(queue)}>${texts.skip}</button>`}
        <button type="button" onClick=${() => openSources([])}>${t.common.cancel}</button>
      </div>
    </div>`;
}

/** @param {{ job: Required<Job> }} properties */
function Progress({ job: { source, progress, report } }) {
  const { created, updated, unchanged, groups, rejected } = report.counts;
  const total = created + updated + unchanged + groups + rejected;
  return html`<div class="card">
    <p class="note-text" role="status">${progress ? texts.running(progress, total) : texts.sending(source.name)}</p>
    <progress aria-label=${texts.title} max=${total} value=${progress || undefined}></progress>
    <p class="muted">${texts.keepOpen}</p>
  </div>`;
}

/** @param {{ job: Required<Job> }} properties */
function Done({ job: { report, queue } }) {
  return html`<${Outcome} title=${report.counts.rejected || report.counts.rejected_values ? texts.doneInPart : texts.done} report=${report} />
    ${
      queue.length > 0
        ? html`<button type="button" class="main note-text" onClick=${() => openSources(queue)}>${texts.next(queue[0].name)}</button>`
        : html`<${FileButton} text=${texts.again} />`
    }
    <${RecentImports} />`;
}
