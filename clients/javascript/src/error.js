// The error of a request, and how a problem document becomes one.

import { readJson } from "./util.js";

/** @import { Problem } from "./types.js" */

const PROBLEM_PREFIX = "urn:problem-type:grapevine:";
/** The server errors which say that nothing was written. */
const NOT_WRITTEN = ["behind", "clock-off", "damaged", "no-replica", "overloaded"];
/** The problems after which the node has already waited for the other members. */
const HAS_WAITED = ["not-converged", "unconfirmed"];

/**
 * An error of a request. `mayHaveHappened` says whether a write may have taken effect in spite of
 * it.
 */
export class GrapevineError extends Error {
  /**
   * @param {string} message
   * @param {{ kind: string, status?: number, field?: string, node?: string,
   *   mayHaveHappened?: boolean, problem?: Problem, cause?: unknown }} details
   */
  constructor(message, details) {
    super(message, { cause: details.cause });
    this.name = "GrapevineError";
    /**
     * The end of the problem's `type`, such as `not-found`, or `unreachable` if no node responded.
     */
    this.kind = details.kind;
    /** The HTTP status, or 0. */
    this.status = details.status ?? 0;
    /** The field, parameter or header that is wrong. */
    this.field = details.field;
    this.node = details.node;
    this.mayHaveHappened = details.mayHaveHappened ?? false;
    /** The whole problem document. */
    this.problem = details.problem;
    /** With `schema-violation`: the paths and the reasons. */
    this.errors = details.problem?.errors ?? [];
    /** The pause that `Retry-After` asks for, or 0. */
    this.retryAfterMs = 0;
    /** With `unreachable`: the status of a proxy or firewall that responded instead, or 0. */
    this.proxyStatus = 0;
  }

  /** True if the client must slow down. Waiting does not correct a bad access token. */
  get isThrottled() {
    return this.status === 429 && this.kind !== "too-many-attempts";
  }

  /** Whether another node, or the same one later, may give another response. */
  get isTemporary() {
    if (this.isThrottled) return true;
    return (this.status === 0 || this.status >= 500) && !HAS_WAITED.includes(this.kind);
  }
}

/**
 * Only a node can refuse a request. The response of anything else gives the kind `unreachable`.
 * Throws if a problem document is cut, because it must not look like the page of a firewall.
 * @param {string} node
 * @param {Response} response
 */
export async function readProblem(node, response) {
  /** @type {Partial<Problem>} */
  const problem = await response
    .text()
    .then((text) => /** @type {Problem} */ (readJson(text)))
    .catch((error) => {
      if (response.headers.get("Content-Type")?.includes("problem+json")) throw error;
      return {};
    });
  const { status } = response;
  if (typeof problem?.type !== "string" || !problem.type.startsWith(PROBLEM_PREFIX)) {
    const message = `${node} did not respond: a proxy responded with ${status}, without Grapevine-Api`;
    const error = new GrapevineError(message, { kind: "unreachable", node });
    return Object.assign(error, { proxyStatus: status });
  }
  const error = problemError(node, { status, ...problem });
  error.retryAfterMs = Number(response.headers.get("Retry-After")) * 1_000 || 0;
  return error;
}

/** @param {string | undefined} node @param {Problem} problem */
export function problemError(node, problem) {
  const { type = "", status, title, detail, field } = problem;
  const kind = String(type).split(":").at(-1) || "unknown";
  const message = detail || title || `the node responded with status ${status}`;
  const mayHaveHappened = status >= 500 && !NOT_WRITTEN.includes(kind);
  return new GrapevineError(message, { kind, status, field, node, mayHaveHappened, problem });
}

/** True if a proxy has refused to forward the request. @param {unknown} error */
export function isFromFirewall(error) {
  const { proxyStatus } = /** @type {GrapevineError} */ (error);
  return proxyStatus > 0 && proxyStatus < 500;
}
