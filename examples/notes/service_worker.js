// Without a network, takes the page and its scripts from the cache. The page fills that cache.
addEventListener("fetch", (event) => {
  const { request } = event;
  if (!["document", "script"].includes(request.destination)) return;
  event.respondWith(fetch(request).catch(() => caches.match(request, { ignoreVary: true })));
});
