// The requests of the playground: to the controls of `grapevine dev`, and to the ordinary API of each node.

/**
 * @typedef {object} Node A node, as the controls report it.
 * @property {string} name
 * @property {string} url
 * @property {boolean} guest True if it has joined from another process. The controls cannot cut or stop it.
 * @property {"running" | "cut" | "stopped" | "unreachable"} state Only a guest is unreachable.
 * @property {string | null} seed The name of the node through which it joins.
 * @property {boolean} sharded
 * @property {number} version It rises with each change of its data.
 * @property {number} applied The number of deltas that it has stored.
 * @property {Record<string, number>} links The bytes that it has received from each connected node.
 */

export const KEYS = { contact: "ada", counter: "likes", topic: "chat" };
const CONTACT = `contacts/${KEYS.contact}`;
const CONVERGENCE_TIMEOUT_MS = 20_000;
const RETRY_MS = 100;

/** It is usually an admin's token, and browsers write even `sessionStorage` to the disk. So it stays in memory. */
let token = "";

/** @param {string} given */
export function setToken(given) {
  token = given.trim();
}

/** The message of a browser names neither the server nor the cause. @param {string} server */
const noResponse = (server) => () => Promise.reject(new Error(`${server} does not respond.`));

/** Runs a control such as `cut/node-3`, or only reads. @param {string} [action] @returns {Promise<Node[]>} */
export async function control(action) {
  const response = await fetch(`dev/${action ?? "status"}`, { method: action ? "POST" : "GET" }).catch(
    noResponse("`grapevine dev`"),
  );
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

/** Returns null if the entity does not exist. @param {Node} node @param {string} path @param {object} [body] */
async function request(node, path, method = "GET", body = undefined) {
  const response = await fetch(`${node.url}/v1/${path}`, {
    method,
    headers: { ...(token && { Authorization: `Bearer ${token}` }), ...(body && { "Content-Type": "application/json" }) },
    body: JSON.stringify(body),
    cache: "no-store",
  }).catch(noResponse(node.name));
  if (response.status === 404) return null;
  const json = await response.json();
  if (!response.ok) throw new Error(json.detail, { cause: response.status });
  return json;
}

/** @param {Node} node */
export async function readContact(node) {
  const contact = await request(node, CONTACT);
  const conflicts = contact?.conflicts ? (await request(node, `${CONTACT}/conflicts`)).items : [];
  return { ...contact, conflicts };
}

/** @param {Node} node @param {Record<string, string | null>} fields */
export const edit = async (node, fields) =>
  (await request(node, CONTACT, "PATCH", fields)) ?? request(node, CONTACT, "PUT", { name: "Ada Lovelace", ...fields });

/** @param {Node} node @param {string} id */
export const choose = (node, id) => request(node, `${CONTACT}/conflicts/${id}/choose`, "POST");

/** @param {Node} node */
export const readCounter = (node) => request(node, `counters/${KEYS.counter}`);

/** @param {Node} node @param {number} by */
export const count = (node, by) => request(node, `counters/${KEYS.counter}/increment`, "POST", { by });

/** @param {Node} node */
export const readMessages = (node) => request(node, `topics/${KEYS.topic}/messages?order=newest&limit=3`);

/** @param {Node} node @param {string} body */
export const post = (node, body) => request(node, `topics/${KEYS.topic}/messages`, "POST", { author: node.name, body });

/** Waits until these nodes have the same data. A guest that has stopped does not delay that. @param {Node[]} nodes */
export async function converge(nodes) {
  const deadline = Date.now() + CONVERGENCE_TIMEOUT_MS;
  for (;;) {
    // The node leaves out the members that it does not reach, and a healed link takes a moment to open.
    /** @type {{ uncompared: { name: string }[] }} */
    const { uncompared } = await request(nodes[0], `cluster/convergence?live=true&wait=${CONVERGENCE_TIMEOUT_MS}ms`);
    const absent = nodes.find((node) => uncompared.some(({ name }) => name === node.name));
    if (!absent) return;
    if (Date.now() > deadline) throw new Error(`${nodes[0].name} does not reach ${absent.name}`);
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

/** Returns the names of the nodes that hold a key. @param {Node} node @param {string} key @returns {Promise<string[]>} */
export async function owners(node, key) {
  const { replicas } = await request(node, `cluster/locate?key=${encodeURIComponent(key)}`);
  return replicas.map((/** @type {{ name: string }} */ replica) => replica.name);
}
