// The playground of `grapevine dev`: the nodes side by side, with controls for their network.

import "../page/input.js";
import { useEffect, useState } from "../page/vendor/hooks.js";
import { render } from "../page/vendor/preact.js";
import * as api from "./api.js";
import { Links } from "./links.js";
import { NodeView } from "./node.js";
import { Tour } from "./tour.js";
import { Button, Field, html, useLoaded } from "./ui.js";

const POLL_MS = 250;

function Playground() {
  const [tick, setTick] = useState(0);
  const [failure, setFailure] = useState("");
  useEffect(() => void setInterval(() => document.hidden || setTick((tick) => tick + 1), POLL_MS), []);
  const { value: nodes, error } = useLoaded(() => api.control(), `${tick}`);
  /** @type {import("./ui.js").Run} */
  const run = async (action) => {
    try {
      await action();
      setFailure("");
      return true;
    } catch (error) {
      setFailure(Object(error).message);
      return false;
    }
  };
  return html`<header>
      <img src="web/dev/page/icon.svg" alt="" /><h1>Grapevine playground</h1>
      <${Button} act=${() => run(() => api.control("add"))}>Add a node</${Button}>
    </header>
    <main>
      <p class="error" role="alert">${error ? "`grapevine dev` does not respond. Start it again." : failure}</p>
      ${nodes && html`<${Cluster} nodes=${nodes} run=${run} />`}
    </main>`;
}

/** @param {{ nodes: api.Node[], run: import("./ui.js").Run }} props */
function Cluster({ nodes, run }) {
  // With a layout, a node shows the data of others, so any change can matter to it.
  const version = JSON.stringify(
    nodes.map((node) => [node.version, node.sharded && node.applied, node.state, Object.keys(node.links)]),
  );
  const own = nodes.filter((node) => !node.guest);
  const running = own.find((node) => node.state !== "stopped");
  const { error } = useLoaded(async () => running && api.readCounter(running), version);
  const signIn = html`<section class="tour" aria-label="Access">
    <p>This cluster has access tokens. Paste one, for example from the file that <code>grapevine dev</code> names.</p>
    <${Field} label="Token" type="password" save=${api.setToken} />
  </section>`;
  const guide = running?.sharded
    ? html`<${Locator} node=${running} version=${version} />`
    : own.length > 1 && html`<${Tour} nodes=${own} version=${version} run=${run} />`;
  return html`${error?.cause === 401 ? signIn : guide}
    <${Links} nodes=${nodes} />
    <div class="nodes">${nodes.map((node) => html`<${NodeView} key=${node.name} ...${{ node, version, run }} />`)}</div>`;
}

/** @param {{ node: api.Node, version: string }} props */
function Locator({ node, version }) {
  const [key, setKey] = useState(api.KEYS.contact);
  const { value } = useLoaded(() => api.owners(node, key), version + key);
  return html`<section class="tour" aria-label="Owners">
    <${Field} label="Key" value=${key} save=${(/** @type {string} */ text) => text && setKey(text)} />
    <p aria-live="polite">is stored on <b>${value?.join(", ")}</b>. The other nodes forward requests for it. Cut one off, and see.</p>
  </section>`;
}

render(html`<${Playground} />`, document.body);
