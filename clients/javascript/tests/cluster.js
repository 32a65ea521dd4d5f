// Real nodes for tests, and a bad network in front of them.
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import * as http from "node:http";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";

export const program = process.env.GRAPEVINE ?? new URL("../../../target/debug/grapevine", import.meta.url).pathname;

/** A cluster of processes. Close it at the end: that deletes the data. */
export class Cluster {
  /** @type {Node[]} */
  nodes = [];
  /** The program of new nodes. */
  program = program;

  /** @param {string} directory */
  constructor(directory) {
    this.directory = directory;
  }

  /** @param {number} count */
  static async start(count, path = program) {
    const cluster = new Cluster(await mkdtemp(join(tmpdir(), "grapevine-")));
    cluster.program = path;
    spawnSync(path, ["secret", "new", "--out", join(cluster.directory, "secret")]);
    for (let number = 1; number <= count; number++) await cluster.add(`node-${number}`);
    for (const { url, name } of cluster.nodes) {
      await until(async () => {
        /** @type {{ members: { alive: boolean }[] }} */
        const { members } = await (await fetch(`${url}/v1/cluster`)).json();
        return members.filter(({ alive }) => alive).length === count;
      }, `${name} knows the others`);
    }
    await cluster.agreed();
    return cluster;
  }

  /** Waits until the nodes agree, so that it does not matter which one is asked. */
  async agreed() {
    const response = await fetch(`${this.nodes[0].url}/v1/cluster/convergence?wait=20s&live=true`);
    const text = await response.text();
    if (!response.ok) throw new Error(text);
  }

  /** @param {string} name @param {string[]} settings */
  async add(name, ...settings) {
    const seeds = this.nodes.slice(0, 1).flatMap((node) => ["--seed", node.peer]);
    const secret = ["--cluster-secret-file", join(this.directory, "secret")];
    const node = new Node(name, ["--data", join(this.directory, name), ...secret, ...seeds, ...settings], this.program);
    // Without this flag, the first node waits seven seconds for other members.
    await node.start(this.nodes.length === 0 ? ["--new-cluster"] : []);
    this.nodes.push(node);
    await until(async () => (await fetch(`${node.url}/readyz`)).ok, `${name} has met its cluster`);
    return node;
  }

  /** Adds a node that has only an invitation. @param {string} name @param {string} invitation */
  async join(name, invitation) {
    const node = new Node(name, ["--data", join(this.directory, name)], this.program);
    this.nodes.push(node);
    await node.start(["--join", invitation]);
    return node;
  }

  async close() {
    await Promise.all(this.nodes.map((node) => node.kill()));
    await rm(this.directory, { recursive: true, force: true });
  }
}

/** The three nodes of `grapevine dev`, which can be cut off from each other. */
export class Playground {
  /** @type {string[]} */
  urls = [];
  #url = "";
  /** Needed once the cluster has access tokens. @type {Record<string, string>} */
  headers = {};
  #directory = "";
  #stop = async () => {};

  /** @param {string[]} settings */
  static async start(...settings) {
    const playground = new Playground();
    playground.#directory = await mkdtemp(join(tmpdir(), "grapevine-"));
    await playground.restart(...settings);
    return playground;
  }

  /** Starts the nodes with their data and these settings. @param {string[]} settings */
  async restart(...settings) {
    await this.#stop();
    const urlFile = join(this.#directory, "playground.url");
    await rm(urlFile, { force: true });
    const ports = ["--http-port", "0", "--peer-port", "0", "--redis-port", "0"];
    const started = spawn(program, ["dev", "--empty", "--data", this.#directory, ...ports, ...settings], { stdio: "ignore" });
    const exited = once(started, "exit");
    const kill = () => started.kill("SIGKILL");
    process.once("exit", kill);
    this.#stop = async () => {
      process.off("exit", kill);
      kill();
      await exited;
    };
    this.#url = await until(() => readFile(urlFile, "utf8").catch(() => ""), "the playground is ready", 60);
    await this.heal();
  }

  async close() {
    await this.#stop();
    await rm(this.#directory, { recursive: true, force: true });
  }

  /** @param {string} name */
  cut(name) {
    return this.#control(`cut/${name}`);
  }

  /** Connects all nodes, and waits until they agree. */
  async heal() {
    await this.#control("heal");
    const { headers } = this;
    for (const url of this.urls)
      await until(async () => (await fetch(`${url}/v1/cluster/convergence?wait=5s`, { headers })).ok, "the nodes agree", 60);
  }

  /** @param {string} action */
  async #control(action) {
    const response = await fetch(new URL(`/dev/${action}`, this.#url), { method: "POST", headers: this.headers });
    /** @type {{ url: string }[]} */
    const nodes = await response.json();
    this.urls = nodes.map(({ url }) => url);
  }
}

/** Test files that run at the same time begin far apart. */
let portIndex = process.pid * 1009;

/** Returns an address below the ephemeral range, so the system gives it to no one while a node is down. */
export async function unusedAddress() {
  for (;;) {
    const port = 11_000 + (portIndex++ % 21_000);
    const socket = connect(port, "127.0.0.1");
    const isUsed = await once(socket, "connect").catch(() => false);
    socket.destroy();
    if (!isUsed) return `127.0.0.1:${port}`;
  }
}

/** A node as a process. */
export class Node {
  http = "";
  peer = "";
  /** @type {import("node:child_process").ChildProcess | undefined} */
  #process;

  /** @param {string} name @param {string[]} settings */
  constructor(name, settings, path = program) {
    this.program = path;
    this.name = name;
    this.settings = settings;
  }

  get url() {
    return `http://${this.http}`;
  }

  /** Starts the node, the second time at the same addresses. @param {string[]} flags Only for this start. */
  async start(flags = []) {
    this.http ||= await unusedAddress();
    this.peer ||= await unusedAddress();
    const addresses = ["--http", this.http, "--peer", this.peer];
    const started = spawn(this.program, ["serve", "--name", this.name, ...addresses, ...this.settings, ...flags], {
      stdio: ["ignore", "pipe", process.env.SHOW_LOGS ? "inherit" : "ignore"],
    });
    this.#process = started;
    const failed = once(started, "exit").then(([code]) => {
      throw new Error(`${this.program} serve ended with ${code}`);
    });
    failed.catch(() => {});
    await Promise.race([once(createInterface(started.stdout), "line"), failed]);
    // A node that a failed test left behind must not keep the tests from ending.
    started.unref();
    /** @type {import("node:net").Socket} */ (started.stdout).unref();
    const kill = () => started.kill("SIGKILL");
    process.once("exit", kill);
    started.once("exit", () => process.off("exit", kill));
  }

  /** By default, ends the process at once, as a crash does. @param {NodeJS.Signals} signal */
  async kill(signal = "SIGKILL") {
    const running = this.#process;
    this.#process = undefined;
    if (!running || running.exitCode !== null) return;
    running.ref();
    running.kill(signal);
    await once(running, "exit");
  }
}

/** A bad network between a client and a node. */
export class Link {
  /** `open`; `partitioned`: refuses and ends connections; `silent`: takes requests and never responds; `deaf`: loses responses. */
  #state = "open";
  /** @type {Set<import("node:net").Socket>} */
  #sockets = new Set();
  #target = "";
  #server = createServer((client) => this.#join(client));

  #bytesPerSecond = Infinity;
  /** On a link with a speed, each direction of a connection stalls after this many bytes. */
  maxBytes = Infinity;

  /**
   * @param {string} address
   * @param {number} [bytesPerSecond] The speed of each direction of each connection.
   */
  static async to(address, bytesPerSecond = Infinity) {
    const link = new Link();
    link.#bytesPerSecond = bytesPerSecond;
    link.#target = address;
    link.#server.listen(0, "127.0.0.1");
    await once(link.#server, "listening");
    return link;
  }

  get url() {
    const { port } = /** @type {import("node:net").AddressInfo} */ (this.#server.address());
    return `http://127.0.0.1:${port}`;
  }

  /** @param {"open" | "partitioned" | "silent" | "deaf"} state */
  set(state) {
    this.#state = state;
    if (state === "partitioned") for (const socket of this.#sockets) socket.destroy();
  }

  /** The open connections carry nothing any more, and neither side is told, as after a restart of a NAT router. */
  dropConnections() {
    for (const socket of this.#sockets) socket.removeAllListeners("data");
  }

  close() {
    this.set("partitioned");
    this.#server.close();
  }

  /** @param {import("node:net").Socket} client */
  #join(client) {
    if (this.#state === "partitioned") return client.destroy();
    const [host, port] = this.#target.split(":");
    const node = connect(Number(port), host);
    for (const [socket, other] of [
      [client, node],
      [node, client],
    ]) {
      this.#sockets.add(socket);
      socket.on("error", () => {});
      socket.on("close", () => {
        this.#sockets.delete(socket);
        other.destroy();
      });
    }
    const [toNode, toClient] = [this.#writer(node), this.#writer(client)];
    // A copy that was offline sends no edit until a node has responded to a ping, so that response is not lost.
    let isPing = false;
    client.on("data", (/** @type {Buffer} */ bytes) => {
      isPing = bytes.includes("GET /healthz ");
      if (this.#state !== "silent") toNode(bytes);
    });
    node.on("data", (/** @type {Buffer} */ bytes) => {
      if (this.#state === "deaf" && !isPing) client.destroy();
      else if (this.#state === "open" || this.#state === "deaf") toClient(bytes);
    });
  }

  /**
   * Returns a function that queues bytes, and writes them at the speed of the link.
   * @param {import("node:net").Socket} socket
   */
  #writer(socket) {
    let idleAt = 0;
    let sent = Promise.resolve();
    return (/** @type {Buffer} */ bytes) => {
      if (this.#bytesPerSecond === Infinity) return void socket.write(bytes);
      for (let at = 0; at < bytes.length; at += 1_000) {
        const packet = bytes.subarray(at, at + 1_000);
        idleAt = Math.max(idleAt, performance.now()) + (packet.length * 1_000) / this.#bytesPerSecond;
        const arrivesAt = idleAt;
        sent = sent.then(async () => {
          await new Promise((resolve) => setTimeout(resolve, Math.max(0, arrivesAt - performance.now())));
          if (this.#state === "open" && socket.bytesWritten < this.maxBytes) socket.write(packet);
        });
      }
    };
  }
}

/** An HTTP proxy in front of a node, as a load balancer is. */
export class ReverseProxy {
  /** `open`; `silent`: takes requests and never responds; or the status of its own error page. @type {string | number} */
  #state = "open";
  #server = http.createServer();
  page = { type: "text/html", text: "<h1>Error</h1>" };
  /** The proxy responds to these paths itself, with this status. @type {Record<string, number | undefined>} */
  ownPaths = {};

  /** @param {string} address */
  static async to(address) {
    const proxy = new ReverseProxy();
    proxy.#server.on("request", (request, response) => {
      const { method, headers, url } = request;
      const state = proxy.ownPaths[String(url)] ?? proxy.#state;
      if (typeof state === "number") response.writeHead(state, { "Content-Type": proxy.page.type }).end(proxy.page.text);
      if (state !== "open") return;
      const upstream = http.request(`http://${address}${url}`, { method, headers }, (answer) =>
        answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
      );
      request.pipe(upstream).on("error", () => response.destroy());
      response.on("close", () => upstream.destroy());
    });
    await once(proxy.#server.listen(0, "127.0.0.1"), "listening");
    return proxy;
  }

  get url() {
    const { port } = /** @type {import("node:net").AddressInfo} */ (this.#server.address());
    return `http://127.0.0.1:${port}`;
  }

  /** @param {"open" | "silent" | number} state */
  set(state) {
    // Connections to a silent node stay until it is back.
    if (state !== "silent") this.#server.closeAllConnections();
    this.#state = state;
  }

  close() {
    this.#server.close();
    this.#server.closeAllConnections();
  }
}

/**
 * Waits until `holds` returns something true, and returns that.
 * @template T
 * @param {() => T | Promise<T>} holds
 * @param {string} what
 * @param {number} [seconds]
 * @returns {Promise<T>}
 */
export async function until(holds, what, seconds = 30) {
  const deadline = Date.now() + seconds * 1_000;
  // The pauses grow, because each try takes CPU time from the work that the test waits for.
  for (let pauseMs = 20; Date.now() < deadline; pauseMs = Math.min(pauseMs * 1.2, 200)) {
    const result = await holds();
    if (result) return result;
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
  throw new Error(`did not happen in ${seconds} s: ${what}`);
}

/** Lets so much time pass that a node knows which edit came first: it does not know how long a request was on its way. */
export const later = () => new Promise((resolve) => setTimeout(resolve, 1_500));
