// The requests of the playground: to the controls of `grapevine dev`, and to the ordinary API of each node.

/**
 * @typedef {object} Node A node, as the controls report it.
 * @property {string} name
 * @property {string} url
 * @property {"running" | "cut" | "stopped"} state
 * @property {string | null} seed The name of the node through which it joins.
 * @property {boolean} sharded
 * @property {number} version It rises with each change of its data.
 * @property {number} applied The number of deltas that it has stored.
 * @property {Record<string, number>} links The bytes that it has received from each connected node.
 */

export const KEYS = { contact: "ada", counter: "likes", topic: "chat" };
const CONTACT = `contacts/${KEYS.contact}`;

/** Runs a control such as `cut/node-3`, or only reads. @param {string} [action] @returns {Promise<Node[]>} */
export async function control(action) {
  const response = await fetch(`dev/${action ?? "status"}`, { method: action ? "POST" : "GET" });
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

/** Returns null if the entity does not exist. @param {Node} node @param {string} path @param {object} [body] */
async function request(node, path, method = "GET", body = undefined) {
  const token = sessionStorage.getItem("token");
  const response = await fetch(`${node.url}/v1/${path}`, {
    method,
    headers: { ...(token && { Authorization: `Bearer ${token}` }), ...(body && { "Content-Type": "application/json" }) },
    body: JSON.stringify(body),
    cache: "no-store",
  });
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

/** @param {Node} node */
export const converge = (node) => request(node, "cluster/convergence?wait=20s");

/** Returns the names of the nodes that hold a key. @param {Node} node @param {string} key @returns {Promise<string[]>} */
export async function owners(node, key) {
  const { replicas } = await request(node, `cluster/locate?key=${encodeURIComponent(key)}`);
  return replicas.map((/** @type {{ name: string }} */ replica) => replica.name);
}
