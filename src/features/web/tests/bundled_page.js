// Serves a page whose script Vite has bundled with React and the client. Needs `npm ci` in examples/checklist.
import { execFile } from "node:child_process";
import { once } from "node:events";
import { readFile, symlink, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { join, resolve } from "node:path";
import { promisify } from "node:util";
import { guideBlocks } from "../../../../clients/javascript/tests/guide.js";

const root = resolve(import.meta.dirname, "../../../..");
const CONFIG = `export default {
  resolve: { dedupe: ["react", "yjs"] },
  define: { "process.env.NODE_ENV": '"development"' },
  build: { minify: false, lib: { entry: "main.tsx", formats: ["es"], fileName: () => "main.js" } },
};`;

/** Returns the code of the guide to the local copy. It opens the node that the page has after its `#`. */
export async function guideCode() {
  const [setup, hooks, longList] = ["Open a copy", "In React", "A long list"].map((title) => guideBlocks(title, "tsx?")[0]);
  return setup.split("await notes.create")[0].replace('"localhost:7801"', "location.hash.slice(1)") + hooks + longList;
}

/** @param {string} cwd An empty directory. @param {string} source TSX. */
export async function serveBundle(cwd, source) {
  await writeFile(join(cwd, "main.tsx"), source);
  await writeFile(join(cwd, "vite.config.mjs"), CONFIG);
  await symlink(join(root, "examples/checklist/node_modules"), join(cwd, "node_modules"));
  await promisify(execFile)("node_modules/.bin/vite", ["build"], { cwd });
  const script = await readFile(join(cwd, "dist/main.js"));
  const server = createServer(({ url }, response) => {
    const isScript = url === "/main.js";
    response.setHeader("Content-Type", isScript ? "text/javascript" : "text/html; charset=utf-8");
    response.end(isScript ? script : '<body><script type="module" src="/main.js"></script>');
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return { url: `http://127.0.0.1:${server.address().port}/`, close: () => server.close() };
}
