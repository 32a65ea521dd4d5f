// The client keeps its secrets from the network and from its errors.
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { Grapevine } from "../src/client.js";

test("a token goes to another machine only over TLS or by an option", async (t) => {
  const fetch = t.mock.method(globalThis, "fetch", async () =>
    Response.json({ value: 1 }, { headers: { "Grapevine-Api": "1" } }),
  );
  const read = (/** @type {object} */ options) => new Grapevine({ rounds: 1, ...options }).counters.get("visits");
  for (const nodes of ["hub.example:7801", "http://10.8.0.1", "http://localhost.example", "http://127.0.0.1.example"]) {
    fetch.mock.resetCalls();
    await assert.rejects(read({ nodes, token: "secret" }), { kind: "unreachable", message: /allowPlaintext/ });
    assert.equal(fetch.mock.callCount(), 0);
    await read({ nodes, token: "secret", allowPlaintext: true });
    await read({ nodes });
  }
  for (const nodes of ["https://hub.example", "localhost:7801", "[::1]:7801"]) await read({ nodes, token: "secret" });
});

test("no error shows the password in an address", () => {
  for (const password of ["hunter2", "hunter/2", "77/hunter"])
    assert.throws(
      () => new Grapevine({ nodes: `https://ann:${password}@hub.example` }),
      (error) => /use token/.test(inspect(error)) && !/hunter/.test(inspect(error)),
    );
});
