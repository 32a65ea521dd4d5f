// The result of an import or of its preview: who is new, changed, unchanged or rejected.
import { texts } from "../../texts/import.js";
import { t } from "../../texts/views.js";
import { formatNumber } from "../../texts.js";
import { html, link } from "../../ui.js";
import { useState } from "../../vendor/hooks.js";
import { Avatar } from "../../views/avatar.js";
import { Details, occupation } from "../contacts/contact_details.js";

/** @import { CardReport } from "../../../../../../clients/javascript/src/client.js" */
/** @import { ListName, Report } from "./import_job.js" */

const COUNTS = /** @type {const} */ (["created", "updated", "unchanged", "groups", "rejected"]);
/** The lists that need a look. They come first, and are open. @type {ListName[]} */
const OPEN_LISTS = ["rejected", "partial", "updated", "edited"];
/** @type {ListName[]} */
const LISTS = [...OPEN_LISTS, "created", "unchanged", "group"];
/** The number of contacts in a preview before "Show more". */
const FIRST_PEOPLE = 4;

/** @param {{ title: string, report: Report, isPreview?: boolean }} properties */
export function Outcome({ title, report: { counts, lists }, isPreview }) {
  const visibleCounts = COUNTS.filter((name) => counts[name] || name === "created");
  const renderList = (/** @type {ListName} */ name) => {
    const { total = 0, cards = [] } = lists[name] ?? {};
    if (total === 0) return null;
    const exists = name === "updated" || name === "unchanged" || (!isPreview && (name === "created" || name === "partial"));
    return html`<details key=${name} open=${OPEN_LISTS.includes(name)}>
      <summary>${texts.lists[name]} (${formatNumber(total)})</summary>
      <ul class="problems" tabindex="0" aria-label=${texts.lists[name]}>
        ${cards.map((card) => {
          // The problem of a CSV row names its line.
          const text = card.name || (counts.file.format === "csv" ? texts.noName : texts.card(card.index + 1));
          return html`<li>
            ${exists && card.id ? html`<a href=${link("contacts", "id", card.id)}>${text}</a>` : html`<span>${text}</span>`}
            ${(name === "rejected" || name === "partial") && html`<span class="muted">${problemsOf(card)}</span>`}
          </li>`;
        })}
        ${total > cards.length && html`<li class="muted">${texts.more(total - cards.length)}</li>`}
      </ul>
    </details>`;
  };
  return html`<section class="card">
    <h3>${title}</h3>
    <ul class="counts" aria-live="polite">
      ${visibleCounts.map((name) => html`<li><strong>${formatNumber(counts[name])}</strong> ${texts.counts[name]}</li>`)}
    </ul>
    ${counts.group && html`<p class="note-text">${texts.group}: <a href=${link("contacts", "group", counts.group)}>${counts.group}</a></p>`}
    ${counts.updated > 0 && html`<p class="muted">${texts.updatedHelp}</p>`}
    ${!isPreview && counts.ignored_columns && html`<p class="muted note-text">${texts.ignoredColumns}: ${counts.ignored_columns.join(", ")}</p>`}
    ${counts.stray_lines > 0 && html`<p class="note">${texts.strayLines}: ${formatNumber(counts.stray_lines)}</p>`}
    ${LISTS.map(renderList)}
  </section>`;
}

/** @param {CardReport} card */
function problemsOf({ problem, rejected = [] }) {
  return [problem, ...rejected.map((value) => `${value.property}: ${withoutFlags(value.problem)}`)].filter(Boolean).join("; ");
}

/** The node’s advice for this problem names a flag of the command line. @param {string} problem */
function withoutFlags(problem) {
  return problem.includes("birthday:dmy") ? texts.unclearDate : problem;
}

/** @param {{ people: Report["people"] }} properties */
export function People({ people }) {
  const [limit, setLimit] = useState(FIRST_PEOPLE);
  if (people.length === 0) return null;
  return html`<h3>${texts.people}</h3>
    <ul class="cards import-people" aria-label=${texts.people}>
      ${people.slice(0, limit).map(
        (contact) => html`<li class="card preview">
          <p class="person">
            <${Avatar} contact=${{ id: contact.id, name: contact.name }} />
            <span class="row-text"><span class="row-name">${contact.name}</span><span class="row-more">${occupation(contact)}</span></span>
            ${contact.photo && html`<span class="badge">${t.fields.photo}</span>`}
          </p>
          <${Details} contact=${contact} />
        </li>`,
      )}
    </ul>
    ${people.length > limit && html`<button type="button" onClick=${() => setLimit(people.length)}>${t.sets.more}</button>`}`;
}
