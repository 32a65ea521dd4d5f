// The `fetch` of Node over TLS.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { setDefaultCACertificates } from "node:tls";
import { Grapevine } from "../src/client.js";
import { Link, Node, program } from "./cluster.js";
import { temporaryPath } from "./sqlite.js";

test("a call succeeds after the network has silently dropped its connection", async (t) => {
  const [cert, key] = [temporaryPath(), temporaryPath()];
  execFileSync(program, ["cert", "new", "--cert", cert, "--key", key], { stdio: "ignore" });
  setDefaultCACertificates([readFileSync(cert, "utf8")]);
  const node = new Node("node-1", ["--data", temporaryPath(), "--tls-cert", cert, "--tls-key", key]);
  await node.start(["--new-cluster"]);
  t.after(() => node.kill());
  const link = await Link.to(node.http);
  t.after(() => link.close());
  const client = new Grapevine({ nodes: link.url.replace("http:", "https:"), rounds: 5 });
  await client.maps.put("pump", { state: "on" });
  link.dropConnections();
  assert.deepEqual(await client.request("GET", "/v1/maps/pump", { timeoutMs: 1_000 }), { state: "on" });
});
