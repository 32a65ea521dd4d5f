// The column of one node: its controls, and its own view of the contact, the counter and the messages.

import { useState } from "../page/vendor/hooks.js";
import * as api from "./api.js";
import { Button, Field, html, useLoaded } from "./ui.js";

/** @typedef {{ node: api.Node, version: string, run: import("./ui.js").Run }} Props */

const STATES = { running: "connected", cut: "cut off", stopped: "stopped", unreachable: "unreachable" };
const FIELDS = { title: "Title", organization: "Company", note: "Note" };

/** @param {Props} props */
export function NodeView(props) {
  const { node, run } = props;
  const button = (/** @type {string} */ action, /** @type {string} */ label) =>
    html`<${Button} act=${() => run(() => api.control(`${action}/${node.name}`))}>${label}</${Button}>`;
  const isStopped = node.state === "stopped";
  const controls = html`${!isStopped && (node.state === "cut" ? button("heal", "Heal") : button("cut", "Cut off"))}
    ${isStopped ? button("start", "Start") : button("stop", "Stop")}`;
  const absence = isStopped
    ? "Its data stays on its disk. It catches up when you start it."
    : html`It catches up when you start it again. To forget it, run <code>grapevine cluster forget ${node.name}</code>.`;
  const isAlone = node.state === "running" && Object.keys(node.links).length === 0;
  return html`<section class="node ${node.state}" aria-label=${node.name}>
    <header>
      <h2>${node.name}</h2><span class="state">${isAlone ? "alone" : STATES[node.state]}</span>
      ${!node.guest && controls}
    </header>
    ${
      isStopped || node.state === "unreachable"
        ? html`<p class="part muted"><span>${absence}</span></p>`
        : html`<${Part} ...${props} title="Contact" id=${api.KEYS.contact} load=${api.readContact} view=${Contact} />
          <${Part} ...${props} title="Counter" id=${api.KEYS.counter} load=${api.readCounter} view=${Counter} />
          <${Part} ...${props} title="Messages" id=${api.KEYS.topic} load=${api.readMessages} view=${Messages} />`
    }
    <footer>
      <a href=${node.url}>${new URL(node.url).host}</a><a href="${node.url}/docs">API</a>
      ${node.seed && html`<span>seed: ${node.seed}</span>`}
      ${node.guest && html`<span>joined through a seed</span>`}
    </footer>
  </section>`;
}

/** @param {Props & { title: string, id: string, load: (node: api.Node) => Promise<any>, view: Function }} props */
function Part({ node, version, run, title, id, load, view }) {
  const { value, error } = useLoaded(() => load(node), version);
  const owners = useLoaded(async () => node.sharded && api.owners(node, id), version).value;
  return html`<div class="part">
    <h3>${title} <code>${id}</code>
      ${owners && html`<span class="owners">${owners.includes(node.name) ? "stored here" : `on ${owners.join(", ")}`}</span>`}
    </h3>
    ${error && html`<p class="error">${error.cause === 401 ? "Enter an access token above." : error.message}</p>`}
    ${value && html`<${view} ...${{ node, run, value }} />`}
  </div>`;
}

/** @param {Props & { value: any }} props */
function Contact({ node, run, value }) {
  const field = (/** @type {string[]} */ [name, label]) => html`<${Field} label=${label} value=${value[name]}
    save=${(/** @type {string} */ text) => run(() => api.edit(node, { [name]: text || null }))} />`;
  const conflict = (/** @type {any} */ item) => html`<p class="conflict" key=${item.id}>
    <span>Conflict: the ${item.field} ${JSON.stringify(item.value)} lost</span>
    <${Button} act=${() => run(() => api.choose(node, item.id))}>Use it</${Button}>
  </p>`;
  return html`<b>${value.name}</b>${Object.entries(FIELDS).map(field)}${value.conflicts.map(conflict)}`;
}

/** @param {Props & { value: any }} props */
function Counter({ node, run, value }) {
  return html`<p class="counter">
    <output class="changed" key=${value.value}>${value.value}</output>
    <button data-repeats onClick=${() => run(() => api.count(node, -1))}>−1</button>
    <button data-repeats onClick=${() => run(() => api.count(node, 1))}>+1</button>
  </p>`;
}

/** @param {Props & { value: any }} props */
function Messages({ node, run, value }) {
  const message = (/** @type {any} */ item) =>
    html`<li class="changed" key=${item.id}><span>${item.author}</span> ${item.body}</li>`;
  const [text, setText] = useState("");
  const post = async (/** @type {KeyboardEvent} */ event) => {
    if (event.key !== "Enter" || event.isComposing || !text) return;
    // The field is empty at once, so the next message can be typed while the node responds.
    setText("");
    if (!(await run(() => api.post(node, text)))) setText((next) => `${text} ${next}`.trim());
  };
  return html`<ul>${value.items.toReversed().map(message)}</ul>
    <label class="field"><span>Post</span>
      <input placeholder="Type, then press Enter" value=${text} onKeyDown=${post}
        onInput=${(/** @type {any} */ event) => setText(event.target.value)} />
    </label>`;
}
