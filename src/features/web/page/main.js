// Starts the page.
import { App } from "./app.js";
import { preload } from "./data/modules.js";
import { grapevine, start } from "./data.js";
import { lazy } from "./lazy.js";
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
  start();
  render(html`<${App} />`, document.body);
  preload("page_cache");
}
