// Sends requests with fetch. test_default_settings.py describes the input and the output.
import { createInterface } from "node:readline";
import { Readable } from "node:stream";

async function send(method, url, body) {
  const json = body && { body, headers: { "Content-Type": "application/json" } };
  const response = await fetch(url, { method, ...json });
  if (!response.ok) throw new Error(await response.text());
  for await (const line of createInterface(Readable.from(response.body ?? []))) if (line.includes("{")) return line;
  return "";
}

for await (const line of createInterface(process.stdin)) console.log(await send(...line.split("\t")));
