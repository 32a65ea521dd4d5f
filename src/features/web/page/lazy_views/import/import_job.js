// The state of an import, from the preview to the report. It stays while the person looks at other parts of the page.
import { GrapevineError } from "../../../../../../clients/javascript/src/error.js";
import { sleep, throttle } from "../../../../../../clients/javascript/src/util.js";
import { grapevine } from "../../data.js";
import { texts } from "../../texts/import.js";
import { go, useLatest } from "../../ui.js";

/** @import { CardReport, Contact, ImportCounts } from "../../../../../../clients/javascript/src/client.js" */

/** @typedef {{ name: string, type?: string, content: Blob }} Source Without `type`, the format is unknown. */
/**
 * @typedef {{ charset: string, fields: Record<number, string>, restore: boolean, group?: string }} Options
 *   `fields` is by column, from 0.
 */
/** @typedef {CardReport["status"] | "edited" | "partial"} ListName */
/**
 * @typedef {object} Report
 * @property {ImportCounts} counts
 * @property {Partial<Record<ListName, { total: number, cards: CardReport[] }>>} lists
 * @property {Contact[]} people The first contacts, as they will look.
 * @property {string[]} samples Words that show whether the charset is right.
 */
/**
 * @typedef {object} Job
 * @property {Source} source
 * @property {Source[]} queue The next files. Each gets its preview in turn, because it depends on the earlier imports.
 * @property {Options} options
 * @property {"checking" | "preview" | "importing" | "done" | "failed"} phase
 * @property {number} progress The number of cards that the running request has reported.
 * @property {Report} [report] The last complete one. Its columns stay visible if other options fail.
 * @property {unknown} [error]
 */

const [VCARD, CSV] = ["text/vcard", "text/csv"];
/** The media types by file extension. */
export const TYPES = new Map(Object.entries({ ".vcf": VCARD, ".vcard": VCARD, ".csv": CSV, ".tsv": CSV, ".txt": CSV }));
/** Maximum number of cards in each list of a report. */
const MAX_LISTED = 200;
const MAX_SAMPLES = 5;
/** A larger vCard file is not joined with others. */
const MAX_JOINED_BYTES = 1_000_000;
/** The preview waits this long for another change, because each arrow key in a menu is one. */
const DEBOUNCE_MS = 150;
const PROGRESS_PERIOD_MS = 100;

/** @type {Job | undefined} */
let job;
let request = new AbortController();
const changed = new EventTarget();

export const useJob = () => useLatest(changed, "change", () => job);

/** @param {Partial<Job>} changes */
function update(changes) {
  job &&= { ...job, ...changes };
  changed.dispatchEvent(new Event("change"));
}

/** Shows the preview of the first file. During an import, the files wait for its end. @param {File[]} files */
export async function openFiles(files) {
  if (files.length === 0) return;
  go("contacts", "import");
  const sources = await readSources(files);
  if (job?.phase === "importing") update({ queue: [...job.queue, ...sources] });
  else openSources(sources);
}

/** Some programs export a file for each person. These become one import, if they are in UTF-8. @param {File[]} files */
async function readSources(files) {
  /** @type {Source[][]} */
  const [joinable, others] = [[], []];
  for (const file of files) {
    const type = TYPES.get(file.name.slice(file.name.lastIndexOf(".")).toLowerCase());
    // A copy, so that the import has the bytes of the preview even if the file is saved again.
    const content = type ? await new Response(file.stream()).blob() : file;
    const isJoinable = type === VCARD && file.size <= MAX_JOINED_BYTES && isUtf8Vcard(await content.text());
    (isJoinable ? joinable : others).push({ name: file.name, type, content });
  }
  if (joinable.length < 2) return [...joinable, ...others];
  const content = new Blob(joinable.flatMap(({ content }) => [content, "\r\n"]));
  return [{ name: `${joinable[0].name} (+${joinable.length - 1})`, type: VCARD, content }, ...others];
}

const isUtf8Vcard = (/** @type {string} */ text) => /END:VCARD\s*$/i.test(text) && !text.includes("\uFFFD");

/** Replaces the job. Without sources, there is none. @param {Source[]} sources */
export function openSources([source, ...queue]) {
  request.abort();
  job = source && { source, queue, options: { charset: "", fields: {}, restore: false }, phase: "checking", progress: 0 };
  if (job) preview({});
  else update({});
}

/** Makes the preview again, with changed options. @param {Partial<Options>} changes */
export function preview(changes) {
  if (job) run({ ...job, options: { ...job.options, ...changes } }, true);
}

/** Imports the file with the options of its preview. */
export function startImport() {
  if (job?.phase === "preview") run(job, false);
}

/** Brings the job up to date, because an undo makes its report untrue. */
export function refreshAfterUndo() {
  if (job?.phase === "done") openSources(job.queue);
  else if (job?.phase !== "importing") preview({});
}

/** @param {Job} job @param {boolean} dryRun */
async function run({ source, options }, dryRun) {
  request.abort();
  request = new AbortController();
  const { signal } = request;
  update({ options, phase: dryRun ? "checking" : "importing", progress: 0, error: undefined });
  try {
    if (dryRun) await sleep(DEBOUNCE_MS, signal);
    const report = await send(source, options, dryRun, signal);
    if (!signal.aborted) update({ report, phase: dryRun ? "preview" : "done" });
  } catch (error) {
    if (signal.aborted) return;
    if (dryRun && error instanceof GrapevineError) error.mayHaveHappened = false;
    const isInterrupted = !dryRun && (!(error instanceof GrapevineError) || error.kind === "unreachable");
    update({ error: isInterrupted ? texts.interrupted : withoutFlags(error), phase: "failed" });
  }
}

/** The node’s advice for these problems names flags of the command line. @param {unknown} error */
function withoutFlags(error) {
  const needs = error instanceof GrapevineError && error.problem?.needs;
  if (needs === "charset") return texts.wrongCharset;
  return needs === "delimiter" ? texts.unclearDelimiter : error;
}

/** @param {Source} source @param {Options} options @param {boolean} dryRun @param {AbortSignal} signal */
async function send({ name, type, content }, { charset, fields, restore, group }, dryRun, signal) {
  if (!type) throw new Error(texts.unknownType);
  /** @type {Omit<Report, "counts">} */
  const report = { lists: {}, people: [], samples: [] };
  let progress = 0;
  const showProgress = throttle(() => signal.aborted || update({ progress }), PROGRESS_PERIOD_MS);
  const onCard = (/** @type {CardReport} */ card) => {
    addCard(report, card);
    progress++;
    showProgress();
  };
  const map = Object.entries(fields).map(([index, field]) => `#${Number(index) + 1}=${field}`);
  const format = { type: charset ? `${type}; charset=${charset}` : type, map: map.join(";") };
  const options = { ...format, name, restore, group: group?.trim() || undefined };
  const counts = await grapevine.contacts.import(content, { ...options, dryRun, onCard, signal });
  return { ...report, counts };
}

/** @param {Omit<Report, "counts">} report @param {CardReport} card */
function addCard({ lists, people, samples }, card) {
  const addTo = (/** @type {ListName} */ name) => {
    lists[name] ??= { total: 0, cards: [] };
    if (lists[name].total++ < MAX_LISTED) lists[name].cards.push(card);
  };
  addTo(card.edited_since ? "edited" : card.status);
  if (card.status !== "rejected" && card.rejected?.length) addTo("partial");
  if (card.contact) people.push(card.contact);
  for (const word of JSON.stringify([card.name, card.contact]).split(/\\.|[" ]/))
    if (samples.length < MAX_SAMPLES && /\P{ASCII}/u.test(word) && !samples.includes(word)) samples.push(word);
}
