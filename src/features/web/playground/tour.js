// The guided tour: cut a node off, edit both sides, and heal.

import { useEffect, useState } from "../page/vendor/hooks.js";
import * as api from "./api.js";
import { Button, html, useLoaded } from "./ui.js";

/** The steps whose texts say that the last node is cut off, and the first one runs. */
const [FIRST_SPLIT_STEP, HEAL_STEP] = [1, 3];

/** @param {api.Node[]} nodes @param {boolean} hasConflict True if the title that has lost is still a conflict. */
function steps(nodes, hasConflict) {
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
      text: hasConflict
        ? "Merged! The company, the note and the 5 new likes are there. The later title won, and the other is kept as a conflict. Now try it yourself."
        : "Merged! Each side has the edits of the other. Now try it yourself.",
      button: "Start again",
      action: async () => {},
    },
  ];
}

/** @param {{ nodes: api.Node[], version: string, run: import("./ui.js").Run }} props */
export function Tour({ nodes: allNodes, version, run }) {
  // A node that is added later takes no part, because the tour must edit on the node that it has cut off.
  const [{ index, count }, setStep] = useState({ index: 0, count: 0 });
  const nodes = index === 0 ? allNodes : allNodes.slice(0, count);
  const [home, ship] = [nodes[0], nodes[nodes.length - 1]];
  const { value: contact } = useLoaded(async () => index > HEAL_STEP && api.readContact(home), `${index} ${version}`);
  const hasConflict = contact?.conflicts?.some((/** @type {any} */ { field }) => field === "title");
  const all = steps(nodes, hasConflict);
  const isSplit = home.state === "running" && ship.state === "cut";
  useEffect(() => {
    // The person has changed the network. Healing it is the last step anyway; before that, the tour must begin again.
    if (isSplit || index < FIRST_SPLIT_STEP || index > HEAL_STEP) return;
    if (index < HEAL_STEP) setStep({ index: 0, count });
    else if (home.state === "running" && ship.state === "running") setStep({ index: HEAL_STEP + 1, count });
  }, [isSplit]);
  const next = () => run(() => all[index].action().then(() => setStep({ index: (index + 1) % all.length, count: nodes.length })));
  return html`<section class="tour" aria-label="Tour">
    <b>${index + 1}/${all.length}</b><p aria-live="polite">${all[index].text}</p>
    <${Button} class="primary" act=${next}>${all[index].button}</${Button}>
  </section>`;
}
