// The guided tour: cut a node off, edit both sides, and heal.

import { useState } from "../page/vendor/hooks.js";
import * as api from "./api.js";
import { html } from "./ui.js";

/** @param {api.Node[]} nodes */
function steps(nodes) {
  const [home, ship] = [nodes[0], nodes[nodes.length - 1]];
  /** @param {api.Node} node @param {Record<string, string>} fields @param {number} likes @param {string} message */
  const write = (node, fields, likes, message) => () =>
    Promise.all([api.edit(node, fields), api.count(node, likes), api.post(node, message)]);
  const heal = async () => {
    for (const { name } of nodes) await api.control(`start/${name}`);
    await api.control("heal");
    await api.converge(nodes);
  };
  const cut = async () => {
    await heal();
    await api.edit(home, { title: "Analyst", organization: null, note: null });
    await api.converge(nodes);
    await api.control(`cut/${ship.name}`);
  };
  return [
    {
      text: "These are real nodes, each with its own copy of the data. What happens when one loses its network?",
      button: `Cut off ${ship.name}`,
      action: cut,
    },
    {
      text: `Nothing reaches ${ship.name} now. On ${home.name}, change the title and the company, and add 2 likes.`,
      button: `Edit on ${home.name}`,
      action: write(home, { title: "Captain", organization: "Engine Works" }, 2, "Is anybody out there?"),
    },
    {
      text: `${ship.name} has missed that, but it still accepts writes. Give it another title, a note and 3 likes.`,
      button: `Edit on ${ship.name}`,
      action: write(ship, { title: "Pilot", note: "Back in May" }, 3, "Greetings from the sea"),
    },
    {
      text: "The two sides disagree. Connect them again: each sends what the other lacks.",
      button: "Heal the network",
      action: heal,
    },
    {
      text: "Merged! The company, the note and the 5 new likes are there. The later title won, and the other is kept as a conflict. Now try it yourself.",
      button: "Start again",
      action: async () => {},
    },
  ];
}

/** @param {{ nodes: api.Node[], run: import("./ui.js").Run }} props */
export function Tour({ nodes, run }) {
  const [index, setIndex] = useState(0);
  const [isBusy, setBusy] = useState(false);
  const all = steps(nodes);
  const next = async () => {
    if (isBusy) return;
    setBusy(true);
    await run(() => all[index].action().then(() => setIndex((index + 1) % all.length)));
    setBusy(false);
  };
  return html`<section class="tour" aria-label="Tour">
    <b>${index + 1}/${all.length}</b><p aria-live="polite">${all[index].text}</p>
    <button class="primary" aria-disabled=${isBusy} onClick=${next}>${all[index].button}</button>
  </section>`;
}
