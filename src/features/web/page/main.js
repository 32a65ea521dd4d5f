// Starts the page.
import { App } from "./app.js";
import { grapevine, open, PATH } from "./data.js";
import { lazy, lazyModules, preload } from "./lazy.js";
import { LANGUAGES, language, t } from "./texts.js";
import { html, notify } from "./ui.js";
import { render } from "./vendor/preact.js";

document.documentElement.lang = language;
grapevine.onSessionLost = () => notify(t.state.sessionLost);
const Setup = lazy("phone/setup");
const [, view, token = ""] = location.hash.split("/");
if (view === "setup") {
  // The token of a phone must not stay in the address bar.
  history.replaceState(null, "", "#/setup");
  render(html`<${Setup} token=${token} />`, document.body);
} else {
  // A copy of the contacts is of no use without these views, and its download must not delay them.
  await open(preload("contacts/contact", "contacts/contact_form"));
  render(html`<${App} />`, document.body);
  // Without a service worker, the page loads the other views now, while its node can be reached.
  keepForOffline().catch(() => Promise.allSettled(lazyModules.map((path) => import(path))));
}

/** Gives the files of this page to the service worker, so that the page opens without a network. */
async function keepForOffline() {
  if (!navigator.serviceWorker) throw new Error("this page cannot have a service worker");
  const worker = "./service-worker.js";
  /** @type {any} */
  const types = /** @type {any} */ (globalThis).trustedTypes;
  const policy = types?.createPolicy("grapevine", { createScriptURL: () => worker });
  await navigator.serviceWorker.register(policy?.createScriptURL(worker) ?? worker);
  const { active } = await navigator.serviceWorker.ready;
  const loaded = performance.getEntriesByType("resource").map(({ name }) => new URL(name).pathname);
  const texts = Object.keys(LANGUAGES).map((id) => new URL(`texts/${id}.js`, import.meta.url).pathname);
  const styles = new URL("maps.css", import.meta.url).pathname;
  const files = [...loaded.filter((name) => name.startsWith(`${PATH}/web/`)), ...texts, styles, ...lazyModules];
  const version = import.meta.url.split("/").at(-3);
  active?.postMessage({ version, files: ["./", ...new Set(files)] });
}
