// The settings for a phone. The QR code of "Connect a phone" opens this view there, without signing in.
import { NODE_URL, PATH } from "../../data.js";
import { t } from "../../texts/views.js";
import { html, IconButton, Overlay } from "../../ui.js";
import { copyText } from "../copy_text.js";

/** Nodes do not check the user name, but phones ask for one. */
const USER = "grapevine";

/** @param {{ token: string }} properties */
export default function Setup({ token }) {
  const davx5 = `davx5://${USER}:${encodeURIComponent(token)}@${location.host}${PATH}/dav/`;
  return html`<main class="setup page">
      <h1>${t.connect.setup}</h1>
      <${Account} nodeUrl=${NODE_URL} token=${token} />
      ${token && location.protocol === "https:" && html`<a class="button main" href=${davx5}>${t.connect.openDavx5}</a>`}
    </main>
    <${Overlay} />`;
}

/** The settings of the account, and where to enter them. @param {{ nodeUrl: string, token: string }} properties */
export function Account({ nodeUrl, token }) {
  const setting = (/** @type {string} */ name, /** @type {string} */ value) => {
    const copy = (/** @type {any} */ event) => copyText(event.currentTarget.previousElementSibling);
    return html`<div>
      <dt>${name}</dt>
      <dd>
        <code class="grow">${value}</code>
        <${IconButton} icon="copy" label=${`${t.common.copy}: ${name}`} onClick=${copy} />
      </dd>
    </div>`;
  };
  return html`<dl class="card account">
      ${setting(t.connect.server, `${nodeUrl}/dav/`)} ${setting(t.connect.user, USER)} ${token && setting(t.connect.password, token)}
    </dl>
    <ul class="cards">
      ${Object.entries(t.connect.steps).map(([program, steps]) => html`<li><h2 class="program">${program}</h2><p class="muted">${steps}</p></li>`)}
    </ul>`;
}
