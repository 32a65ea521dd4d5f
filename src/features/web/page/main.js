// Starts the page.
import { App } from "./app.js";
import { grapevine, open } from "./data.js";
import { lazy, loadSync, preload } from "./lazy.js";
import { language, t } from "./texts.js";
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
  await open(loadSync);
  render(html`<${App} />`, document.body);
  preload("page_cache");
}
