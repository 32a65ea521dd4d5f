// Sends one request with fetch: METHOD URL JSON.
const [method, url, body] = process.argv.slice(2);
const json = body && { body, headers: { "Content-Type": "application/json" } };
const response = await fetch(url, { method, ...json });
for await (const chunk of response.body ?? []) process.stdout.write(chunk);
process.exitCode = response.ok ? 0 : 1;
