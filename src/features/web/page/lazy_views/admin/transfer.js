// Bundles for a USB stick, and backups. A bundle from here has all data, so nobody handles tokens or keeps files in order.
import { ConflictCount, useConflictCounts } from "../../counts.js";
import { grapevine, isInvitedLeaf, mayManage, mayOpen } from "../../data.js";
import { refusalOf, TEXTS } from "../../texts/transfer.js";
import { t } from "../../texts/views.js";
import { formatNumber, formatSize, language } from "../../texts.js";
import { Failure, html, Icon, link, useData, useLatest } from "../../ui.js";
import { useEffect, useRef, useState } from "../../vendor/hooks.js";
import { cancel, download, jobEvents, jobs, upload } from "./transfer_job.js";

/** @import { BundleImported, Job, JobKind } from "./transfer_job.js" */

const texts = TEXTS[language];
/** The value of the hubs in the menu of recipients. No leaf has this name. */
const HUBS = "*";
const REFRESH_MS = 5_000;

/** @param {{ status?: import("../../../../../../clients/javascript/src/client.js").ClusterStatus }} properties */
export default function Transfer({ status }) {
  const current = useLatest(jobEvents, "change", () => jobs);
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  useDroppedFile();
  const isLeaf = isInvitedLeaf(status);
  const { leaves, error, recipient, setRecipient } = useRecipient(status, current.import?.imported);
  if (!mayOpen("transfer", status)) return html`<div class="page"><${Failure} error=${t.errors.forbidden} /></div>`;
  const isBusy = Object.values(current).some((job) => job?.isRunning);
  const nodeName = status?.node.name ?? "grapevine";
  const choose = (/** @type {{ target: HTMLInputElement }} */ { target }) => {
    if (target.files?.[0]) upload(target.files[0]);
    target.value = "";
  };
  const recipients = html`<p><label>
    ${texts.recipient}
    <select required value=${recipient} onChange=${(/** @type {any} */ event) => setRecipient(event.target.value)}>
      <option value="" disabled>${texts.chooseRecipient}</option>
      <option value=${HUBS}>${texts.hubs}</option>
      ${leaves?.map((name) => html`<option value=${name}>${name}</option>`)}
    </select>
  </label></p>`;
  const start = (/** @type {Event} */ event, /** @type {JobKind} */ kind) => {
    event.preventDefault();
    if (kind === "import") input.current?.click();
    else download(kind, nodeName, kind === "bundle" && recipient !== HUBS ? recipient : "");
  };
  const card = (/** @type {JobKind} */ kind) =>
    html`<section class="card" aria-label=${texts[kind].title}>
      <h3>${texts[kind].title}</h3>
      <p class="muted">${texts[kind].help}</p>
      <form onSubmit=${(/** @type {Event} */ event) => start(event, kind)}>
        ${kind === "bundle" && (leaves ? leaves.length > 0 && recipients : html`<${Failure} error=${error} />`)}
        <button disabled=${isBusy || (kind === "bundle" && !leaves)}>
          <${Icon} name=${kind === "import" ? "upload" : "download"} />${texts[kind].button}
        </button>
      </form>
      ${current[kind] && html`<${JobState} kind=${kind} job=${current[kind]} />`}
    </section>`;
  return html`<div class="page transfer">
    <h1>${t.nav.transfer}</h1>
    ${status?.sharding && html`<p class="note">${texts.sharded(nodeName)}</p>`}
    <h2>${texts.exchange}</h2>
    <p class="muted">${texts.exchangeHelp}</p>
    ${card("import")} ${card("bundle")}
    <h2>${texts.backups}</h2>
    ${isLeaf ? html`<p class="muted">${texts.leafBackup}</p>` : card("backup")}
    <input ref=${input} type="file" hidden onChange=${choose} />
  </div>`;
}

/**
 * The leaves for which this hub can save a file; undefined until they are known. Only the recipient can read a file, and a
 * mistake shows after the stick has travelled. So the only default is the sender of the last file.
 * @param {import("../../../../../../clients/javascript/src/client.js").ClusterStatus} [status]
 * @param {BundleImported} [imported]
 */
function useRecipient(status, imported) {
  const isHub = Boolean(status) && !isInvitedLeaf(status) && mayManage;
  const lastImport = jobs.import?.isRunning ? undefined : jobs.import;
  // An import can add a leaf, so a list from before it does not count.
  const load = async () => ({ names: isHub ? await readLeaves() : [], isHub, lastImport });
  const { data, error } = useData(load, [isHub, lastImport], { everyMs: REFRESH_MS, isLive: false });
  const leaves = status && data?.isHub === isHub && data.lastImport === lastImport ? data.names : undefined;
  const [choice, setChoice] = useState(/** @type {{ name: string, imported?: BundleImported } | undefined} */ (undefined));
  const sender = imported && (leaves?.includes(imported.from) ? imported.from : HUBS);
  const name = choice && choice.imported === imported ? choice.name : sender;
  const setRecipient = (/** @type {string} */ name) => setChoice({ name, imported });
  return { leaves, error, recipient: name && (name === HUBS || leaves?.includes(name)) ? name : "", setRecipient };
}

/** An evicted leaf is no member, but needs a file to rejoin. So the names come from the invitations. */
async function readLeaves() {
  /** @type {Set<string>} */
  const names = new Set();
  /** @type {AsyncGenerator<{ kind: string, joined: { name: string, revoked: boolean }[] }, void, void>} */
  const invitations = grapevine.pages("/v1/cluster/invitations");
  for await (const { kind, joined } of invitations)
    for (const { name, revoked } of joined) if (kind === "leaf" && !revoked) names.add(name);
  return [...names].sort();
}

function useDroppedFile() {
  useEffect(() => {
    const closing = new AbortController();
    const { signal } = closing;
    const drop = (/** @type {DragEvent} */ event) => {
      event.preventDefault();
      const file = event.dataTransfer?.files[0];
      if (file) upload(file);
    };
    addEventListener("dragover", (event) => event.preventDefault(), { signal });
    addEventListener("drop", drop, { signal });
    return () => closing.abort();
  }, []);
}

/** The progress of a job, and then its result. @param {{ kind: JobKind, job: Job }} properties */
function JobState({ kind, job }) {
  const box = useRef(/** @type {HTMLElement | null} */ (null));
  // The result of an earlier job must not move the view when it opens.
  const hasRun = useRef(false);
  hasRun.current ||= Boolean(job.isRunning);
  useEffect(() => {
    if (hasRun.current) box.current?.parentElement?.scrollIntoView({ block: "nearest" });
  }, [job.isRunning]);
  const View = job.isRunning ? Progress : job.error ? JobError : job.imported ? ImportResult : SavedFile;
  return html`<div ref=${box} role="status" aria-busy=${job.isRunning}><${View} kind=${kind} ...${job} /></div>`;
}

/** @param {Job} job */
function Progress({ name, bytes, size }) {
  if (bytes === size) return html`<progress key="merge" aria-label=${name}></progress><p>${texts.merging}</p>`;
  return html`<progress aria-label=${name} ...${size && { value: bytes, max: size }}></progress>
    <p class="actions">
      <span class="grow">${size ? texts.reading(formatSize(bytes), formatSize(size)) : texts.saving(formatSize(bytes))}</span>
      <button type="button" onClick=${cancel}>${t.common.cancel}</button>
    </p>`;
}

/** @param {{ kind: JobKind, name: string, error: any }} properties */
function JobError({ kind, name, error }) {
  const refusal = refusalOf(error);
  const common = error.status && t.errors[/** @type {"forbidden"} */ (error.kind)];
  const text = refusal ? texts.refusals[refusal] : common || (kind === "import" ? texts.notRead : texts.notSaved);
  return html`<${Failure} error=${text} />
    <details><summary>${texts.details}</summary><p class="mono">${name}: ${error.message}</p></details>`;
}

/** @param {Job & { kind: "bundle" | "backup" }} properties */
function SavedFile({ kind, name, bytes, isSealed, leaf }) {
  return html`<p class="summary online"><span class="dot"></span><strong>${name} (${formatSize(bytes)})</strong></p>
    <p>${texts[kind].next}</p>
    ${isSealed ? html`<p class="muted">${leaf ? texts.sealedFor(leaf) : texts[kind].sealed}</p>` : html`<p class="note">${texts.unsealed}</p>`}`;
}

/** @param {{ name: string, imported: BundleImported }} properties */
function ImportResult({ name, imported: { from, changes, data, deferred, skipped, omitted } }) {
  const counts = useConflictCounts();
  const gaps = [
    deferred && texts.deferred(from),
    skipped.length && texts.skipped,
    omitted?.length && texts.omitted(from, omitted.length),
  ].filter(Boolean);
  const result = gaps.length ? texts.partial : changes ? texts.merged : texts.nothingNew;
  const conflicts = /** @type {const} */ (["contacts", "maps"]).filter((collection) => counts?.[collection]);
  return html`<p class=${`summary ${gaps.length ? "waiting" : "online"}`}><span class="dot"></span><strong>${result(from)}</strong></p>
    <p class="muted">${name}</p>
    ${Object.entries(data).map(([kind, counts]) => html`<p>${describeCounts(kind, counts)}</p>`)}
    ${changes > 0 && Object.keys(data).length === 0 && html`<p>${texts.noData}</p>`}
    ${gaps.map((text) => html`<p class="note">${text}</p>`)}
    ${conflicts.map(
      (collection) => html`<p class="note">
        ${texts.conflicts}${" "}<a href=${link(collection, "conflicts")}><u>${texts.review[collection]}</u></a><${ConflictCount} collection=${collection} />
      </p>`,
    )}`;
}

/** Returns a line such as "Contacts: 2 new, 1 deleted". @param {string} kind @param {BundleImported["data"][string]} counts */
function describeCounts(kind, counts) {
  const names = /** @type {const} */ (["created", "changed", "deleted"]).filter((name) => counts[name]);
  const parts = names.map((name) => `${formatNumber(counts[name])} ${texts.counts[name]}`);
  if (counts.conflicts) parts.push(texts.newConflicts(formatNumber(counts.conflicts)));
  return `${texts.kinds[/** @type {"kv"} */ (kind)] ?? kind}: ${parts.join(", ")}`;
}
