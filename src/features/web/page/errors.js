// Turns an error into a sentence in the language of the reader.
import { GrapevineError } from "../../../../clients/javascript/src/error.js";
import { t } from "./texts.js";

/** The errors of requests that have not left the device. @type {WeakSet<GrapevineError>} */
const unsent = new WeakSet();

/**
 * Runs `act`. A browser reports every failed request alike, so only the state before and after shows that none was sent.
 * @template T @param {() => Promise<T>} act
 */
export async function attempt(act) {
  const wasOnline = navigator.onLine;
  try {
    return await act();
  } catch (error) {
    if (error instanceof GrapevineError && error.kind === "unreachable" && !wasOnline && !navigator.onLine) unsent.add(error);
    throw error;
  }
}

/** Says what went wrong, and what to do. A string or a plain `Error` has a text of the page. @param {unknown} error */
export function describe(error) {
  if (typeof error === "string") return error;
  if (error instanceof GrapevineError) return describeProblem(error);
  const { name, message } = Object(error);
  if (name === "Error") return String(message);
  console.warn(error);
  return textOf(name) ?? t.errors.unexpected;
}

/** @param {GrapevineError} error */
function describeProblem(error) {
  const { kind, status, message, mayHaveHappened } = error;
  if (unsent.has(error)) return t.errors.offline;
  if (kind === "unconfirmed") return t.errors.unconfirmed;
  if (kind === "unreachable" && mayHaveHappened) return `${t.errors.noResponse} ${t.errors.inDoubt}`;
  // Only the node knows why it refuses a value, or what it lacks.
  const text = textOf(kind) ?? (status ? t.errors[status < 500 ? "refused" : "failed"](message) : message);
  return mayHaveHappened ? `${text} ${t.errors.inDoubt}` : text;
}

/** @param {string} kind The kind of a problem, or the name of a browser's exception. */
function textOf(kind) {
  const text = Object(t.errors)[kind];
  return typeof text === "string" ? text : undefined;
}
