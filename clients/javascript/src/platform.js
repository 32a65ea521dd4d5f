// What the client needs from the JavaScript runtime. Browsers and Node have all of it.

/**
 * @typedef {object} Platform
 * @property {(bytes: Uint8Array<ArrayBuffer>) => unknown} [getRandomValues] The default is that of
 *   `crypto`.
 * @property {(url: string, init: object) => Promise<unknown>} [fetch] Its responses must be
 *   streams. The default is the global `fetch`.
 * @property {{ addEventListener(type: "change", listener: (state: string) => void):
 *   { remove(): void } }} [appState] The `AppState` of React Native. With it, a copy synchronizes
 *   when the application returns to the foreground.
 */

/** @type {Platform} */
const platform = {};

/** Gives all clients the functions that the runtime lacks. Call it first. @param {Platform} parts */
export function setPlatform(parts) {
  Object.assign(platform, parts);
}

/** @param {string[]} names */
function missingError(names) {
  const message =
    `this JavaScript runtime lacks ${names.join(", ")}. In React Native, use Expo, and call ` +
    "setPlatform({ getRandomValues, appState: AppState }) with the function of expo-crypto";
  return new TypeError(message);
}

/** Throws one error that names all that a local copy would miss later. @internal */
export function checkPlatform() {
  const fetch = platform.fetch ?? globalThis.fetch;
  const needs = {
    getRandomValues: platform.getRandomValues ?? globalThis.crypto?.getRandomValues,
    // The polyfill of React Native returns a response only at its end, so no change would be live.
    "a fetch that streams": fetch && !Object(fetch).polyfill,
    "AbortSignal.any": globalThis.AbortSignal?.any,
    "AbortSignal.timeout": globalThis.AbortSignal?.timeout,
    CustomEvent: globalThis.CustomEvent,
    TextDecoder: globalThis.TextDecoder,
    TextEncoder: globalThis.TextEncoder,
    atob: globalThis.atob,
    btoa: globalThis.btoa,
  };
  const missing = Object.entries(needs).flatMap(([name, api]) => (api ? [] : name));
  if (missing.length) throw missingError(missing);
}

/** @param {number} count @internal */
export function randomBytes(count) {
  const bytes = new Uint8Array(count);
  if (platform.getRandomValues) platform.getRandomValues(bytes);
  else if (globalThis.crypto) crypto.getRandomValues(bytes);
  else throw missingError(["getRandomValues"]);
  return bytes;
}

/** @param {URL} url @param {RequestInit & { headers: Headers }} init @internal */
export async function send(url, init) {
  // Expo ignores the option `cache`, and nothing could delete a response from the phone's HTTP
  // cache. A browser, which has an origin, follows the option, and CORS would refuse the header.
  if (!("origin" in globalThis)) init.headers.set("Cache-Control", "no-store");
  return /** @type {Response} */ (await (platform.fetch ?? fetch)(String(url), init));
}

/** The `Blob` of React Native can neither take bytes nor return them. @internal */
export const hasBinaryBlobs = () => typeof globalThis.Blob?.prototype.arrayBuffer === "function";

/**
 * Calls `callback` when a phone shows the application again.
 * @param {() => void} callback
 * @param {AbortSignal} signal
 * @internal
 */
export function onForeground(callback, signal) {
  const listener = platform.appState?.addEventListener("change", (state) => {
    if (state === "active") callback();
  });
  signal.addEventListener("abort", () => listener?.remove());
}

/** A signal of React Native has no reason. @param {AbortSignal} signal @internal */
export const abortReason = (signal) =>
  signal.reason ?? Object.assign(new Error("the operation was aborted"), { name: "AbortError" });

/** @param {AbortSignal} [signal] @internal */
export function throwIfAborted(signal) {
  if (signal?.aborted) throw abortReason(signal);
}
