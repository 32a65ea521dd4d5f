// Loads the rest of the page after its first paint, so that it works without a network.
export {};

const folder = new URL("../../", import.meta.url).pathname;
/** @type {string[]} */
const names = await (await fetch(`${folder}files.json`)).json();
const files = names.map((name) => folder + name);

// Without a service worker, the page loads the other views now, while its node can be reached.
keepForOffline().catch(() => Promise.allSettled(files.filter((path) => path.endsWith(".js")).map((path) => import(path))));

/** Gives the files of this page to the service worker, so that the page opens without a network. */
async function keepForOffline() {
  if (!navigator.serviceWorker) throw new Error("this page cannot have a service worker");
  const worker = "./service-worker.js";
  /** @type {any} */
  const types = /** @type {any} */ (globalThis).trustedTypes;
  const policy = types?.createPolicy("grapevine", { createScriptURL: () => worker });
  await navigator.serviceWorker.register(policy?.createScriptURL(worker) ?? worker);
  const { active } = await navigator.serviceWorker.ready;
  active?.postMessage({ version: folder.split("/").at(-2), files: ["./", `${folder}files.json`, ...files] });
}
