// A process of `grapevine dev`, on free ports.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { program } from "../../../../clients/javascript/tests/cluster.js";

/** The buttons of the guided tour, in order. */
export const TOUR = ["Cut off node-3", "Edit on node-1", "Edit on node-3", "Heal the network"];

/** Returns the address of the playground, a function that stops it, and what it has printed. @param {string[]} flags */
export async function startDev(flags = [], ports = ["--http-port=0", "--peer-port=0", "--redis-port=0"]) {
  const cwd = await mkdtemp(join(tmpdir(), "grapevine-"));
  const child = spawn(program, ["dev", "--log-level=error", ...ports, ...flags], {
    cwd,
    stdio: ["ignore", "pipe", "inherit"],
  });
  const ended = once(child, "exit");
  const close = async () => {
    child.kill("SIGKILL");
    await ended;
    await rm(cwd, { recursive: true });
  };
  let output = "";
  for await (const line of createInterface(child.stdout)) {
    output += `${line}\n`;
    const url = line.match(/^Open (\S+)/)?.[1];
    if (url) return { url, close, cwd, output };
  }
  throw new Error("`grapevine dev` did not start");
}
