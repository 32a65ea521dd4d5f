// A stand-in for your real login. It asks for no password, so use it only on your own machine.
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { calculateJwkThumbprint, exportJWK, generateKeyPair, type JWK, SignJWT } from "jose";
import type { Connect, Plugin } from "vite";

const KEY_FILE = "login-key.json";
const USERS = ["ann", "bob"];

export function developmentLogin(): Plugin {
  return { name: "login", configureServer: addRoutes, configurePreviewServer: addRoutes };
}

async function addRoutes({ middlewares }: { middlewares: Connect.Server }) {
  const privateKey = await loadKey();
  const { kty, crv, x, y } = privateKey;
  const header = { alg: "ES256", kid: await calculateJwkThumbprint(privateKey) };

  middlewares.use("/jwks.json", (_request, response) => {
    response.setHeader("Content-Type", "application/json");
    response.end(JSON.stringify({ keys: [{ kty, crv, x, y, ...header }] }));
  });
  for (const user of USERS) {
    middlewares.use(`/login/${user}`, async (_request, response) => {
      const email = { email: `${user}@example.org`, email_verified: true };
      const claims = {
        iss: "checklist-login",
        aud: "grapevine",
        sub: user,
        teams: ["depot"],
        ...email,
      };
      const token = new SignJWT(claims).setProtectedHeader(header).setExpirationTime("1h");
      response.end(await token.sign(privateKey));
    });
  }
}

/** The first start creates the key. It is kept, so that tokens stay valid after a restart. */
async function loadKey(): Promise<JWK> {
  if (!existsSync(KEY_FILE)) {
    const { privateKey } = await generateKeyPair("ES256", { extractable: true });
    writeFileSync(KEY_FILE, JSON.stringify(await exportJWK(privateKey)), { mode: 0o600 });
  }
  return JSON.parse(readFileSync(KEY_FILE, "utf8"));
}
