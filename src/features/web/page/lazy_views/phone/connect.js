// Connects a phone: makes an access token for it, and shows what to enter, also as a QR code.
import { nodeUrl } from "../../../../../../clients/javascript/src/util.js";
import { grapevine, mayManage, NODE_URL } from "../../data.js";
import { t } from "../../texts/views.js";
import { Failure, html, link } from "../../ui.js";
import { useEffect, useRef, useState } from "../../vendor/hooks.js";
import { generate } from "../../vendor/qr.js";
import { Input, useForm } from "../form_fields.js";
import { Account } from "./setup.js";

const LOOPBACK = /^(localhost|.*\.localhost|127(\.\d+){3}|\[::1\])$/;

export default function Connect() {
  const [address, setAddress] = useState(NODE_URL);
  const [token, setToken] = useState("");
  const text = address.includes("://") ? address : `https://${address}`;
  const url = /^https?:/i.test(text) && URL.canParse(text) ? new URL(text) : undefined;
  const isOpen = !grapevine.token;
  const needsToken = !isOpen && mayManage && !token;
  const { isRunning, error, invalid, formAttributes } = useForm(async ({ name, isReadOnly }) => {
    setToken((await grapevine.tokens.create({ name, role: isReadOnly ? "read" : "write", collection: "contacts" })).token);
  });
  return html`<h2>${t.contacts.connect}</h2>
    <p class="muted">${t.connect.help}</p>
    <label>
      ${t.connect.address}
      <input inputmode="url" autocomplete="off" value=${address} onInput=${(/** @type {any} */ event) => setAddress(event.target.value.trim())} />
    </label>
    ${url && LOOPBACK.test(url.hostname) ? html`<p class="note">${t.connect.local}</p>` : url?.protocol !== "https:" && html`<p class="note">${t.connect.insecure}</p>`}
    ${isOpen && html`<p class="note">${t.connect.open} <a href=${link("access")}>${t.access.first}</a></p>`}
    ${!isOpen && !mayManage && html`<p class="note">${t.connect.askAdmin}</p>`}
    ${
      needsToken &&
      html`<form class="card" ...${formAttributes}>
        <${Input} label=${t.connect.device} name="name" invalid=${invalid} autofocus required pattern=".*\\S.*" maxlength="128" placeholder=${t.connect.deviceHelp} />
        <label class="choice"><input name="isReadOnly" type="checkbox" />${t.connect.readOnly}</label>
        <${Failure} error=${error} />
        <div class="actions"><button class="main" disabled=${isRunning}>${t.connect.create}</button></div>
      </form>`
    }
    ${
      !needsToken &&
      url &&
      html`<section class="card qr-card">
          <${QrCode} text=${`${nodeUrl(text)}/${link("setup", token)}`} />
          <div class="grow">
            <h3>${t.connect.scan}</h3>
            <p class="muted">${t.connect.scanHelp}</p>
            ${token && html`<p class="muted">${t.connect.secret}</p>`}
          </div>
        </section>
        <${Account} nodeUrl=${nodeUrl(text)} token=${token} />
        ${token && html`<button type="button" onClick=${() => setToken("")}>${t.connect.another}</button>`}`
    }`;
}

/** @param {{ text: string }} properties */
function QrCode({ text }) {
  const canvas = useRef(/** @type {HTMLCanvasElement | null} */ (null));
  useEffect(() => {
    // Dark on light in both colour schemes, because some cameras read no other.
    if (canvas.current) generate(text).toCanvas(canvas.current, { on: [0, 0, 0, 255], off: [255, 255, 255, 255] });
  }, [text]);
  return html`<canvas ref=${canvas} class="qr" role="img" aria-label=${t.connect.qr}></canvas>`;
}
