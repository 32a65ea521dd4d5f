// Keeps the files of the page, so that it loads without a network. The data is in the local copy.
const TIMEOUT_MS = 3_000;

addEventListener("install", (event) => event.waitUntil(update()));

addEventListener("fetch", (event) => {
  const { origin, pathname } = new URL(event.request.url);
  if (origin !== location.origin) return;
  const load = async () => (await caches.match(pathname)) ?? fetch(event.request);
  if (pathname.startsWith("/assets/")) event.respondWith(load());
  if (pathname !== "/") return;
  const attempt = update().catch(() => console.info("Using the cached page"));
  const timeout = new Promise((resolve) => setTimeout(resolve, TIMEOUT_MS));
  event.waitUntil(attempt);
  event.respondWith(Promise.race([attempt, timeout]).then(load));
});

// Each build has new file names, and the page lists them. It is stored last, so it lacks none.
async function update() {
  const page = await fetch("/");
  const files = (await page.clone().text()).match(/\/assets\/[^"]+/g);
  if (!page.ok || page.redirected || !files) throw new Error("this is not our page");
  const cache = await caches.open("checklist");
  await cache.addAll(files);
  await cache.put("/", page);
  for (const { url } of await cache.keys())
    if (!["/", ...files].includes(new URL(url).pathname)) await cache.delete(url);
}
