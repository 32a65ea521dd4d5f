// The client of the page, and the events that all views follow.
import { GrapevineError } from "../../../../../clients/javascript/src/error.js";
import { Grapevine } from "../../../../../clients/javascript/src/grapevine.js";

/** The path under which a proxy serves the node, such as `/gv`; usually empty. */
export const PATH = location.pathname.replace(/\/+$/, "");
export const NODE_URL = location.origin + PATH;
/** Clusters under different paths of one origin must not share a token or a copy. @param {string} name */
export const scoped = (name) => name + PATH;

export const storedToken = () => localStorage.getItem(scoped("token")) ?? "";

/** The public part of an access token; empty without one. @param {string | null} token */
export const tokenId = (token) => token?.split(".")[1] ?? "";

/**
 * Other nodes take over if the node of this page fails, also when the page opens without it.
 * @type {{ tokenId?: string, urls?: string[] }}
 */
const failover = JSON.parse(localStorage.getItem(scoped("failover")) ?? "{}");

export const grapevine = new Grapevine({
  nodes: NODE_URL,
  failoverUrls: failover.tokenId === tokenId(storedToken()) ? failover.urls : [],
  token: storedToken(),
  rounds: 1,
  timeoutMs: 5_000,
});

/**
 * Sends these events:
 * - `change` when data has changed, here or on a node, and when the connection to the nodes ends or is back;
 * - `access` when `signedOut` changes, and `refused` before a 401 ends the access of a tab without a copy;
 * - `state` when the copy, the outbox or its state changes;
 * - `editsMerged` and `editsRefused` with the results of the copy's edits.
 */
export const changes = new EventTarget();

export const emitChange = () => changes.dispatchEvent(new Event("change"));

/** True if no node responded. The response of a proxy does not count. @param {unknown} error */
export function isUnreachable(error) {
  return error instanceof GrapevineError && error.kind === "unreachable";
}
