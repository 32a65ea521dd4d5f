// Lets the page open without a network. It keeps the files of one version of the page, and nothing of the data.
//
// The page says which files it consists of, once it has them all. Their addresses contain the version, so a cached file is
// always right. The page itself comes from the node if that responds in time.
const PAGE = new URL("./", location.href).pathname;
const FILES = `${PAGE}web/`;
// Other pages of this origin have caches too.
const CACHE_PREFIX = PAGE.slice(1);
const TIMEOUT_MS = 2_000;

self.addEventListener("install", () => self.skipWaiting());
self.addEventListener("activate", (event) => event.waitUntil(self.clients.claim()));

self.addEventListener("message", (event) => event.waitUntil(keep(event.data.version, event.data.files)));

self.addEventListener("fetch", (event) => {
  const { origin, pathname } = new URL(event.request.url);
  if (event.request.method !== "GET" || origin !== location.origin) return;
  if (pathname.startsWith(FILES)) event.respondWith(file(event.request));
  if (pathname === PAGE) event.respondWith(page(event.request));
});

// A proxy, a firewall or a captive portal may respond with a page of its own.
function isFromNode({ ok, headers }) {
  return ok && headers.has("Grapevine-Api");
}

async function file(request) {
  return (await caches.match(request)) ?? fetch(request);
}

async function page(request) {
  const cached = await caches.match(PAGE);
  if (!cached) return fetch(request);
  const late = new Promise((resolve) => setTimeout(resolve, TIMEOUT_MS, cached));
  const fresh = fetch(request).then((response) => (isFromNode(response) ? response : cached));
  return Promise.race([fresh, late]).catch(() => cached);
}

// The page is the first of `files`, and is stored last. So a copy that has the page is complete, and the next visit
// repeats a copy that was interrupted.
async function keep(version, files) {
  const cacheName = CACHE_PREFIX + version;
  if (!(await caches.match(PAGE, { cacheName }))) {
    const responses = await Promise.all(files.map((name) => fetch(name)));
    const [html, ...parts] = responses;
    const isWhole = responses.every((part) => isFromNode(part) && !part.headers.get("Cache-Control")?.includes("no-store"));
    // Another version may have started meanwhile. The next visit keeps that one.
    if (!isWhole || !(await html.clone().text()).includes(`/web/${version}/`)) return;
    const cache = await caches.open(cacheName);
    await Promise.all(parts.map((response, index) => cache.put(files[index + 1], response)));
    await cache.put(PAGE, html);
  }
  // The names are in the order of their creation. A tab with an old version must not delete a newer one.
  const names = (await caches.keys()).filter((name) => name.replace(/[0-9a-f]{16}$/, "") === CACHE_PREFIX);
  for (const name of names.slice(0, Math.max(names.indexOf(cacheName), 0))) await caches.delete(name);
}
