// The import of contacts from a file.
import { grapevine } from "../data.js";
import { formatNumber, t } from "../texts.js";
import { Failure, go, html, useLatest } from "../ui.js";

/** @typedef {import("../../../../../clients/javascript/src/client.js").CardReport} CardReport */
/** @typedef {import("../../../../../clients/javascript/src/client.js").ImportCounts} ImportCounts */

const TYPES = { vcf: "text/vcard", vcard: "text/vcard", csv: "text/csv" };
/** How many problems the report lists. */
const MAX_LISTED = 200;

/** @typedef {{ name?: string, read: number, problems: CardReport[], counts?: ImportCounts, error?: unknown }} Job */

/** The import goes on while the person looks at other parts of the page. @type {Job} */
let job = { read: 0, problems: [] };
const changed = new EventTarget();

/** @param {Partial<Job>} changes */
function set(changes) {
  job = { ...job, ...changes };
  changed.dispatchEvent(new Event("change"));
}

/** @param {File} file */
export async function start(file) {
  go("contacts", "import");
  const type = TYPES[/** @type {keyof typeof TYPES} */ (file.name.toLowerCase().split(".").pop())];
  if (!type) return set({ name: undefined, counts: undefined, error: t.import.unknownType });
  set({ name: file.name, read: 0, problems: [], counts: undefined, error: undefined });
  let reportedMs = 0;
  const onCard = (/** @type {CardReport} */ card) => {
    job.read++;
    const isProblem = card.status === "rejected" || card.rejected?.length;
    if (isProblem && job.problems.length < MAX_LISTED) job.problems.push(card);
    if (Date.now() - reportedMs < 100) return;
    reportedMs = Date.now();
    set({});
  };
  try {
    set({ counts: await grapevine.contacts.import(file, { type, onCard }) });
  } catch (error) {
    set({ error });
  }
}

export default function Import() {
  const { name, read, counts, error, problems } = useLatest(changed, "change", () => job);
  const isRunning = name && !counts && !error;
  const choose = (/** @type {any} */ event) => {
    const [file] = event.target.files;
    event.target.value = "";
    if (file) start(file);
  };
  return html`<h2>${t.import.title}</h2>
    <p class="muted">${t.import.help}</p>
    <${Failure} error=${error} />
    ${
      isRunning &&
      html`<div class="card" role="status">
        <p>${read ? t.import.running(read) : t.import.sending(name)}</p>
        <progress></progress>
      </div>`
    }
    ${counts && html`<${Report} counts=${counts} problems=${problems} />`}
    ${
      !isRunning &&
      html`<label class=${`button ${counts ? "" : "main"}`}>
        ${counts ? t.import.again : t.import.choose}
        <input type="file" accept=".vcf,.vcard,.csv" class="visually-hidden" onChange=${choose} />
      </label>`
    }`;
}

/** @param {{ counts: ImportCounts, problems: CardReport[] }} properties */
function Report({ counts, problems }) {
  const visibleCounts = /** @type {const} */ (["created", "updated", "unchanged", "groups", "rejected"]).filter(
    (name) => counts[name] || name === "created",
  );
  return html`<section class="card report">
    <h3>${t.import.done}</h3>
    <ul class="counts">
      ${visibleCounts.map((name) => html`<li><strong>${formatNumber(counts[name])}</strong> ${t.import[name]}</li>`)}
    </ul>
    ${counts.ignored_columns && html`<p class="muted">${t.import.columns}: ${counts.ignored_columns.join(", ")}</p>`}
    ${
      problems.length > 0 &&
      html`<h4>${t.import.problems}</h4>
        <ul class="problems">
          ${problems.map(
            ({ index, name, problem, rejected = [] }) =>
              html`<li>
                <strong>${name ?? t.import.card(index + 1)}</strong>
                ${[problem, ...rejected.map((value) => `${value.property}: ${value.problem}`)].filter(Boolean).join("; ")}
              </li>`,
          )}
        </ul>`
    }
  </section>`;
}
