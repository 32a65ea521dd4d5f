// React's `<Activity>` ends the effects of what it hides, and keeps the state. Needs `npm ci` in examples/checklist.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { copyFile, readFile, symlink, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { join, resolve } from "node:path";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import { Grapevine, uuid } from "../../../../../clients/javascript/src/client.js";
import { Cluster, until } from "../../../../../clients/javascript/tests/cluster.js";
import { openNodesOnPurpose, startBrowser, visit } from "../browser.js";

openNodesOnPurpose();

const root = resolve(import.meta.dirname, "../../../../..");
const source = (name) => join(root, "clients/javascript/src", name);
const CONFIG = {
  resolve: {
    dedupe: ["react", "yjs"],
    alias: {
      "grapevine-client/react/yjs": source("react_yjs.js"),
      "grapevine-client/react": source("react.js"),
      "grapevine-client": source("client.js"),
    },
  },
  define: { "process.env.NODE_ENV": '"development"' },
  build: { minify: false, lib: { entry: "main.tsx", formats: ["es"], fileName: "main" } },
};

let cluster;
let browser;
let script = "";
const server = createServer(({ url }, response) => {
  const isScript = url === "/main.js";
  response.setHeader("Content-Type", isScript ? "text/javascript" : "text/html; charset=utf-8");
  response.end(isScript ? script : '<body><script type="module" src="/main.js"></script>');
});

before(async () => {
  [cluster, browser] = await Promise.all([Cluster.start(1), startBrowser(), once(server.listen(0, "127.0.0.1"), "listening")]);
  const cwd = cluster.directory;
  await copyFile(join(import.meta.dirname, "activity.tsx"), join(cwd, "main.tsx"));
  await writeFile(join(cwd, "vite.config.mjs"), `export default ${JSON.stringify(CONFIG)};`);
  await symlink(join(root, "examples/checklist/node_modules"), join(cwd, "node_modules"));
  await promisify(execFile)("node_modules/.bin/vite", ["build"], { cwd });
  script = await readFile(join(cwd, "dist/main.mjs"), "utf8");
});
after(async () => {
  server.close();
  await browser.close();
  await cluster.close();
});

async function openEditor(t) {
  const [id, { url }] = [uuid(), cluster.nodes[0]];
  const { maps } = new Grapevine({ nodes: url });
  await maps.put(`notes/${id}`, { text: "" });
  const { page, context, errors } = await visit(browser, `http://127.0.0.1:${server.address().port}/#${url},${id}`);
  t.after(async () => {
    await context.close();
    assert.deepEqual(errors, []);
  });
  await page.evaluate("show('visible')");
  const input = page.locator("input");
  await input.waitFor();
  return { page, input, id, maps };
}

test("no key is lost after an Activity has hidden the provider", async (t) => {
  const { page, input, id, maps } = await openEditor(t);
  for (const word of ["The ", "pump ", "leaks"]) {
    await input.press("End");
    await input.pressSequentially(word);
    await page.evaluate("show('hidden')");
    await input.waitFor({ state: "hidden" });
    await page.evaluate("show('visible')");
  }
  await until(async () => (await maps.get(`notes/${id}`)).text === "The pump leaks", "the node has all keys");
});

test("a Yjs document takes text as soon as it is visible again", async (t) => {
  const { page, id, maps } = await openEditor(t);
  await page.evaluate("show('hidden')");
  assert.equal(await page.evaluate("show('visible'), doc.getText().insert(0, 'leaks'), doc.isDestroyed"), false);
  await until(async () => (await maps.list({ prefix: `texts/${id}/` })).items.length === 1, "the node has the text");
});

for (const mode of ["visible", "hidden"])
  test(`a provider that is removed while it is ${mode} closes its copy and its document`, async (t) => {
    const { page } = await openEditor(t);
    await page.evaluate(`show("${mode}")`);
    await page.evaluate("show('gone')");
    await until(() => page.evaluate("copies[0].session.isStopped && doc.isDestroyed"), "both are closed");
  });
