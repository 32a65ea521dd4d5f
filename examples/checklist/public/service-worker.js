// Keeps the files of the page, so that it loads without a network. The data is in the local copy.
const FILES = ["/", "/index.js", "/index.css"];
const TIMEOUT_MS = 3_000;

addEventListener("install", (event) => {
  event.waitUntil(caches.open("checklist").then((cache) => cache.addAll(FILES)));
});

addEventListener("fetch", (event) => {
  const { origin, pathname } = new URL(event.request.url);
  if (origin === location.origin && FILES.includes(pathname)) event.respondWith(load(pathname));
});

async function load(path) {
  const cache = await caches.open("checklist");
  const request = new Request(path, { signal: AbortSignal.timeout(TIMEOUT_MS) });
  await cache.add(request).catch(() => console.info(`Using the cached ${path}`));
  return cache.match(path);
}
