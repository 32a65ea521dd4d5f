// Runs the commands of docs/tutorials/live-comments.md on free ports, with nginx and two browsers.
import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { chmod, mkdir, mkdtemp, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { program, until, unusedAddress } from "../../../../../clients/javascript/tests/cluster.js";
import { startBrowser, visit } from "../browser.js";

const root = new URL("../../../../../", import.meta.url);
const read = (/** @type {string} */ path) => readFile(new URL(path, root), "utf8");
const skip = spawnSync("nginx", ["-v"]).error && "nginx is missing";

test("the tutorial's comments reach two browsers once, while the nodes restart", { skip }, async (t) => {
  const cwd = await mkdtemp(join(tmpdir(), "grapevine-"));
  await chmod(cwd, 0o711);
  await symlink(resolve(program), join(cwd, "grapevine"));
  await mkdir(join(cwd, "examples/comments"), { recursive: true });
  for (const path of ["examples/comments/index.html", "examples/comments/nginx.conf", "examples/one_worker.py"])
    await writeFile(join(cwd, path), await read(path));

  const browser = await startBrowser();
  const env = { ...process.env, TMPDIR: cwd, PATH: `${cwd}:${process.env.PATH}` };
  const shell = spawn("bash", ["-e"], { cwd, env, detached: true, stdio: ["pipe", "pipe", "inherit"] });
  t.after(async () => {
    await browser.close();
    process.kill(-Number(shell.pid), "SIGKILL");
    await rm(cwd, { recursive: true, maxRetries: 3 });
  });
  let output = "";
  shell.stdout.on("data", (text) => (output += text));
  const run = (/** @type {string} */ commands, expected = "block done") => {
    output = "";
    shell.stdin.write(`${commands}\necho block done\n`);
    return until(async () => output.includes(expected), commands);
  };

  const blocks = (/** @type {string} */ text) => [...text.matchAll(/```sh\n(.*?)```/gs)].map((match) => match[1]);
  // The first block of the set-up builds the program.
  const [, copy, cleanUp] = blocks((await read("docs/tutorials/playground.md")).split("## Set up a tutorial")[1]);
  const [dev, nginx, restart] = blocks(await read("docs/tutorials/live-comments.md"));
  await run(copy);
  await run(dev.replace("&", "--http-port=0 --peer-port=0 --redis-port=0 &"), "Ctrl-C");
  const site = await unusedAddress();
  const addresses = [site, ...(output.match(/(?<=http:\/\/)\S+/g) ?? [])];
  const edits = [8000, 7801, 7802, 7803].map((port, index) => `s/127.0.0.1:${port}/${addresses[index]}/`);
  await run(`sed -i.old '${edits.join(";")}' nginx.conf\n${nginx}`);
  await until(async () => (await fetch(`http://${site}`).catch(() => undefined))?.ok, "nginx responds");

  const windows = [await visit(browser, `http://${site}`), await visit(browser, `http://${site}`)];
  const send = async (/** @type {number} */ index, /** @type {string} */ comment) => {
    const { page } = windows[index];
    await page.getByPlaceholder("Name").fill("ada");
    await page.getByPlaceholder("Comment").fill(comment);
    await page.getByRole("button").click();
    for (const { page } of windows) await page.getByText(comment).waitFor();
  };
  await send(0, "<b>first</b>");
  await run(restart);
  await send(1, "second");
  for (const { page } of windows)
    assert.deepEqual(await page.getByRole("listitem").allTextContents(), ["ada: <b>first</b>", "ada: second"]);
  await run(cleanUp);
});
