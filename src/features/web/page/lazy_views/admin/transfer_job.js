// Moves a bundle or a backup between a node and a file. A job goes on while the person looks at other views.
import { GrapevineError, readProblem } from "../../../../../../clients/javascript/src/error.js";
import { changes, grapevine, saveFile } from "../../data.js";

/**
 * @typedef {import("../../../../../../clients/javascript/src/api.js").BundleImported} BundleImported
 * @typedef {"import" | "bundle" | "backup"} JobKind
 * @typedef {object} Job
 * @property {string} name The name of the file.
 * @property {number} bytes The number of bytes that were moved so far.
 * @property {number} [size] The size of a file to import.
 * @property {string} [leaf] The only site that can read a saved file.
 * @property {boolean} [isRunning]
 * @property {boolean} [isSealed] True if a saved file is encrypted.
 * @property {BundleImported} [imported]
 * @property {unknown} [error]
 */

/** The wait for the first byte of a file. */
const START_TIMEOUT_MS = 60_000;
/** An encrypted file begins with one of these texts. */
const SEALED_MAGICS = ["GVSEALED", "GVSIGNED"];

/** The last job of each kind. @type {Partial<Record<JobKind, Job>>} */
export let jobs = {};
/** Sends `change` when `jobs` has changed. */
export const jobEvents = new EventTarget();
/** Only one job runs at a time. @type {AbortController | undefined} */
let running;

export const cancel = () => running?.abort();
changes.addEventListener("access", cancel);
addEventListener("beforeunload", (event) => running && event.preventDefault());

/** @param {JobKind} kind @param {Job} [job] */
function publish(kind, job) {
  jobs = { ...jobs, [kind]: job };
  jobEvents.dispatchEvent(new Event("change"));
}

/**
 * @param {JobKind} kind
 * @param {Job} job
 * @param {(onProgress: (bytes: number) => void, signal: AbortSignal) => Promise<Partial<Job>>} work
 */
async function run(kind, job, work) {
  if (running) return;
  running = new AbortController();
  const { signal } = running;
  const onProgress = (/** @type {number} */ bytes) => publish(kind, { ...job, bytes, isRunning: true });
  onProgress(0);
  const result = await work(onProgress, signal).catch((error) => ({ error }));
  running = undefined;
  publish(kind, signal.aborted ? undefined : { ...job, ...result });
}

/**
 * Saves all data of a node as a file, once it has arrived completely.
 * @param {"bundle" | "backup"} kind
 * @param {string} nodeName
 * @param {string} leaf The leaf that will read the file; empty for the hubs.
 */
export function download(kind, nodeName, leaf) {
  // Swedish dates have the order of ISO 8601, so the newest file sorts last.
  const time = new Date().toLocaleString("sv").slice(0, 16).replace(":", "");
  const name = `${nodeName}${leaf && `-for-${leaf}`}-${time}.${kind}`.replace(/[^\p{L}\p{N}.-]+/gu, "-");
  const [method, path] = kind === "backup" ? ["GET", "/v1/backup"] : ["POST", "/v1/bundle/export"];
  return run(kind, { name, bytes: 0, leaf }, async (onProgress, signal) => {
    // Another node may have other data, so there is no failover.
    const call = { node: grapevine.nodes[0], signal, timeoutMs: START_TIMEOUT_MS, json: leaf ? { for: leaf } : undefined };
    const { body } = await grapevine.open(method, path, call);
    let bytes = 0;
    const counter = new TransformStream({
      transform(chunk, next) {
        bytes += chunk.length;
        onProgress(bytes);
        next.enqueue(chunk);
      },
    });
    // Without a type, some browsers add `.txt` to the name.
    const headers = { "Content-Type": "application/octet-stream" };
    const file = await new Response(body?.pipeThrough(counter), { headers }).blob();
    saveFile(file, name);
    return { bytes, isSealed: SEALED_MAGICS.includes(await file.slice(0, SEALED_MAGICS[0].length).text()) };
  });
}

/** Imports a bundle. `fetch` cannot report the progress of an upload, so this does not use the client. @param {File} file */
export function upload(file) {
  return run("import", { name: file.name, bytes: 0, size: file.size }, async (onProgress, signal) => {
    const [node] = grapevine.nodes;
    const request = new XMLHttpRequest();
    request.open("POST", `${node}/v1/bundle`);
    request.setRequestHeader("Content-Type", "application/octet-stream");
    if (grapevine.token) request.setRequestHeader("Authorization", `Bearer ${grapevine.token}`);
    request.upload.onprogress = ({ loaded }) => onProgress(loaded);
    signal.onabort = () => request.abort();
    await new Promise((resolve) => {
      request.onloadend = resolve;
      request.send(file);
    });
    const { status, responseText } = request;
    if (status === 0) throw new GrapevineError(`${node} did not respond`, { kind: "unreachable" });
    if (status !== 200 || !request.getResponseHeader("Grapevine-Api"))
      throw await readProblem(node, new Response(responseText, { status }));
    // A file that was saved earlier does not tell the other site of this import.
    publish("bundle");
    // The copy in this browser may need a while to notice a large import.
    changes.dispatchEvent(new Event("change"));
    return { imported: JSON.parse(responseText) };
  });
}
