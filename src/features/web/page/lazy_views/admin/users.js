// Shows who stores and requests the most. An admin sets quotas, blocks users and purges prefixes here.
import { grapevine } from "../../data.js";
import { TEXTS } from "../../texts/users.js";
import { t } from "../../texts/views.js";
import { formatNumber, formatSize, language } from "../../texts.js";
import { Ago, ask, Failure, html, notify, useAction, useData } from "../../ui.js";
import { Input, useForm } from "../form_fields.js";

const texts = TEXTS[language];
const PATH = "/v1/admin/users";
const SCAN_TIMEOUT_MS = 3_600_000;
const QUOTA_INPUTS = [
  { label: texts.prefix, name: "prefix", required: true },
  { label: texts.newQuota, name: "megabytes", type: "number", min: 0, max: 1e9, step: "any", placeholder: texts.default },
];
const BLOCK_INPUTS = [{ label: texts.user, name: "user", required: true, placeholder: texts.userHelp }];

/** @returns {Promise<{ prefixes: any[], users: any[] }>} */
const readReport = () => grapevine.request("GET", PATH, { timeoutMs: SCAN_TIMEOUT_MS });

/** @param {"block" | "quota"} rule @param {object} json */
async function setRule(rule, json) {
  /** @type {{ warning: string | null }} */
  const { warning } = await grapevine.request("PUT", `${PATH}/${rule}`, { json });
  if (warning) notify(warning);
}

/** @param {string} user @param {boolean} blocked */
const setBlocked = (user, blocked) => setRule("block", { user, blocked });

/** @param {Record<string, string>} fields */
function setQuota({ prefix, megabytes }) {
  const bytes = megabytes ? Math.round(Number(megabytes) * 1e6) : null;
  return setRule("quota", { prefix, bytes });
}

/** @param {string} prefix */
async function purge(prefix) {
  if (!(await ask(texts.confirmPurge(prefix), { help: texts.purgeHelp, yes: texts.purge, no: t.common.cancel }))) return;
  /** @type {(shared: boolean) => Promise<{ deleted: number } | undefined>} */
  const request = (shared) =>
    grapevine.request("POST", `${PATH}/purge`, { json: { prefix, shared }, timeoutMs: SCAN_TIMEOUT_MS });
  const report = await request(false).catch(async (error) => {
    if (error.field !== "shared") throw error;
    if (await ask(texts.confirmShared, { help: error.message, yes: texts.purge, no: t.common.cancel })) return request(true);
  });
  if (report) notify(texts.purged(formatNumber(report.deleted)));
}

export default function Users() {
  // The node scans its data for each report, so a change of the data does not reload it.
  const { data, error, reload } = useData(readReport, [], { isLive: false });
  const { run, isRunning, error: failure } = useAction();
  const button = (/** @type {string} */ label, /** @type {() => Promise<unknown>} */ act) =>
    html`<button type="button" class="link" disabled=${isRunning} onClick=${() => run(() => act().then(reload))}>${label}</button>`;
  const prefixes = data?.prefixes.map(({ prefix, bytes, remembered_bytes, quota_bytes, has_own_quota }) => [
    html`<span class="mono">${prefix}</span>`,
    formatSize(bytes),
    formatSize(remembered_bytes),
    (quota_bytes === null ? texts.noQuota : formatSize(Number(quota_bytes))) + (has_own_quota ? "" : ` (${texts.default})`),
    prefix.endsWith("/") && button(texts.purge, () => purge(prefix)),
  ]);
  const users = data?.users.map(({ user, token_name, requests, refused, blocked_at }) => [
    html`${token_name} <div class="mono">${user}</div>`,
    formatNumber(requests),
    formatNumber(refused),
    blocked_at && html`<${Ago} at=${blocked_at} />`,
    button(blocked_at ? texts.unblock : texts.block, () => setBlocked(user, !blocked_at)),
  ]);
  return html`<div class="page">
    <h1>${t.nav.users}</h1>
    <p class="muted">${texts.help}</p>
    <${Failure} error=${error ?? failure} />
    <${Table} title=${texts.prefixes} columns=${[texts.prefix, texts.stored, texts.deletions, texts.quota]} rows=${prefixes} />
    <${Form} label=${texts.setQuota} inputs=${QUOTA_INPUTS} send=${(/** @type {any} */ values) => setQuota(values).then(reload)} />
    <${Table} title=${texts.users} columns=${[texts.user, texts.requests, texts.refused, texts.blocked]} rows=${users} />
    <${Form} label=${texts.block} inputs=${BLOCK_INPUTS} send=${(/** @type {any} */ { user }) => setBlocked(user, true).then(reload)} />
  </div>`;
}

/** Each row ends with a button, which has no heading. @param {{ title: string, columns: string[], rows?: unknown[][] }} properties */
function Table({ title, columns, rows }) {
  if (!rows?.length) return html`<h2>${title}</h2>${rows && html`<p class="muted">${texts.empty}</p>`}`;
  return html`<h2>${title}</h2>
    <div class="scroll-x" tabindex="0" role="region" aria-label=${title}>
      <table>
        <thead><tr>${columns.map((name) => html`<th scope="col">${name}</th>`)}<td></td></tr></thead>
        <tbody>
          ${rows.map(([name, ...cells]) => html`<tr><th scope="row">${name}</th>${cells.map((cell) => html`<td>${cell}</td>`)}</tr>`)}
        </tbody>
      </table>
    </div>`;
}

/** @param {{ label: string, inputs: object[], send: (values: Record<string, string>) => Promise<unknown> }} properties */
function Form({ label, inputs, send }) {
  const { isRunning, error, invalid, formAttributes } = useForm(send);
  return html`<form class="card" ...${formAttributes}>
    <div class="columns">${inputs.map((input) => html`<${Input} ...${input} invalid=${invalid} />`)}</div>
    <${Failure} error=${error} />
    <div class="actions"><button disabled=${isRunning}>${label}</button></div>
  </form>`;
}
