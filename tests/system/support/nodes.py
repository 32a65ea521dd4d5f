"""Nodes as processes, and their clients, for the system tests and the benchmarks."""

import contextlib
import copy
import http.client
import json
import os
import re
import socket
import subprocess
import time
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .sandbox import DEADLINE_S, until

# The settings of the person who runs the tests must not reach the nodes.
ENVIRONMENT = {
    name: value for name, value in os.environ.items() if not name.startswith("GRAPEVINE_")
}
JSON = {"Content-Type": "application/json"}
BOOK = "/dav/contacts/"


def sync_report(token):
    """Returns the body of a CardDAV request for the changes after `token`."""
    return (
        f'<sync-collection xmlns="DAV:"><sync-token>{token}</sync-token>'
        "<prop><getetag/></prop></sync-collection>"
    )


@dataclass
class Response:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def json(self):
        return json.loads(self.body)

    def sync_token(self):
        return self.body.decode().split("sync-token>")[1].removesuffix("</")


class Refused(Exception):
    """A response with an error status."""

    def __init__(self, request, response):
        super().__init__(f"{request}: {response.status} {response.body[:500]}")
        self.status = response.status


FAILURES = (OSError, Refused, http.client.HTTPException)


class Connection(http.client.HTTPConnection):
    """An HTTP connection that stays open. After an error, the next request opens it again."""

    def __init__(self, address, timeout=DEADLINE_S, token=None):
        super().__init__(address, timeout=timeout)
        self.login = {"Authorization": f"Bearer {token}"} if token else {}

    def begin(self, method, path, body=None, headers=None):
        """Sends a request, and returns when the headers are there. A dictionary is sent as JSON."""
        headers = self.login | (headers or {})
        if isinstance(body, dict):
            body, headers = json.dumps(body), JSON | headers
        self.request(method, path, body.encode() if isinstance(body, str) else body, headers)
        return self.getresponse()

    def fetch(self, *request):
        """Returns the response, whatever its status."""
        try:
            response = self.begin(*request)
            return Response(response.status, response.headers, response.read())
        except FAILURES:
            self.close()
            raise

    def call(self, method, path, *more):
        """Sends a request that must succeed."""
        response = self.fetch(method, path, *more)
        if response.status >= 300:
            raise Refused(f"{self.host}:{self.port}: {method} {path}", response)
        return response


class Redis:
    """A connection that sends commands of the Redis protocol. An error reply is a failure."""

    def __init__(self, node):
        self.socket = socket.create_connection(host_and_port(node.redis), node.timeout_s)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.file = self.socket.makefile("rb")
        if node.token:
            self.send("AUTH", node.token)

    def pipeline(self, commands):
        def bulk(word):
            return f"${len(str(word))}\r\n{word}\r\n"

        encoded = (f"*{len(words)}\r\n" + "".join(map(bulk, words)) for words in commands)
        self.socket.sendall("".join(encoded).encode())
        return [self.read() for _ in commands]

    def send(self, *words):
        return self.pipeline([words])[0]

    def read(self):
        line = self.file.readline().decode()
        kind, rest = line[:1], line[1:-2]
        assert kind in ("+", ":", "$", "*"), f"Redis replied {line!r}"
        if kind == "$":
            return None if rest == "-1" else self.file.read(int(rest) + 2)[:-2].decode()
        if kind == "*":
            return [self.read() for _ in range(int(rest))]
        return int(rest) if kind == ":" else rest

    def close(self):
        self.file.close()
        self.socket.close()


class Node:
    """A process of `grapevine serve`, with its data and its log in `directory`.

    `settings` become flags, unless they are None. By default, each start takes new ports on
    loopback. `http`, `redis` and `peer` are the addresses of the last start.
    """

    timeout_s = DEADLINE_S

    def __init__(self, program, directory, name, log=None, **settings):
        self.program, self.name, self.process, self.token = program, name, None, None
        self.data, self.log = Path(directory, name), Path(log or f"{directory}/{name}.log")
        ports = {"http": "127.0.0.1:0", "peer": "127.0.0.1:0"}
        self.settings = {"name": name, "data": self.data} | ports | settings
        self.take_addresses(self.settings)

    def take_addresses(self, addresses):
        self.http, self.redis, self.peer = map(addresses.get, ("http", "redis", "peer"))

    def spawn(self, **options):
        """Starts the process, and does not wait for it. `options` are those of `Popen`."""
        given = [(name, value) for name, value in self.settings.items() if value is not None]
        flags = [f"--{name.replace('_', '-')}={value}" for name, value in given]
        with self.log.open("a") as log:
            self.process = subprocess.Popen([self.program, "serve", *flags], stderr=log, **options)

    def start(self, **options):
        """Starts the process, and waits until it listens."""
        self.spawn(stdout=subprocess.PIPE, **options)
        line = self.process.stdout.readline()
        assert line, f"{self.name} did not start: {self.log.read_text()[-300:].strip()}"
        self.take_addresses(json.loads(line))
        return self

    def wait_until_ready(self):
        until(f"{self.name} to be ready", lambda: self.send("GET", "/readyz").status == 200)

    def stop(self):
        self.process.terminate()
        assert self.process.wait(self.timeout_s) == 0, f"{self.name} did not end cleanly"

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def connect(self):
        return Connection(self.http, self.timeout_s, self.token)

    def send(self, *request):
        """Like `Connection.fetch`, on a new connection."""
        with contextlib.closing(self.connect()) as connection:
            return connection.fetch(*request)

    def call(self, *request):
        """Like `Connection.call`, on a new connection."""
        with contextlib.closing(self.connect()) as connection:
            return connection.call(*request)

    def run(self, *words, code=0):
        """Runs a command against this node. Returns its output, and then its errors."""
        command = [self.program, *words, "--node", f"http://{self.http}"]
        env = ENVIRONMENT | ({"GRAPEVINE_TOKEN": self.token} if self.token else {})
        result = subprocess.run(command, env=env, text=True, capture_output=True, check=False)
        assert result.returncode == code, result.stderr
        return result.stdout + result.stderr

    def status(self):
        return self.call("GET", "/v1/cluster").json()

    def invite_leaves(self, uses=1, **scope):
        """Returns the value of the setting `join` for leaves, which choose their own names."""
        draft = {"kind": "leaf", "uses": uses} | scope
        return self.call("POST", "/v1/cluster/invitations", draft).json()["invitation"]

    def user(self, name, prefix):
        """Returns a new access token that can write `prefix`."""
        draft = {"name": name, "rights": [{"role": "write", "prefix": prefix}]}
        return self.call("POST", "/v1/tokens", draft).json()["token"]

    def with_token(self, token):
        """Returns this run of the node, for a client with another token."""
        client = copy.copy(self)
        client.token = token
        return client

    def alive(self):
        return {member["name"] for member in self.status()["members"] if member["alive"]}

    def is_sharded(self):
        """Returns whether the data is sharded, and no partition is still moving."""
        layout = self.call("GET", "/v1/cluster/layout").json()
        return layout["sharding"] and layout["settled"]

    def changes(self, since=None):
        """Returns all changes after a position, and the next position."""
        items = []
        while True:
            query = f"&since={since}" if since else ""
            page = self.call("GET", f"/v1/changes?limit=1000{query}").json()
            items += page["items"]
            if not (since := page["next"]):
                return items, page["token"]


class Cluster:
    """Nodes that join through the first one, with their data and logs in `directory`.

    None runs after the `with` block. A failure in it prints the logs.
    """

    def __init__(
        self,
        directory: Path,
        names: Iterable[str] = (),
        secret: Path | None = None,
        host: str = "127.0.0.1",
    ) -> None:
        directory.mkdir(exist_ok=True)
        self.directory = directory
        self.name, self.token = directory.name, ""
        self.settings = {"cluster": self.name, "cluster_secret_file": secret}
        self.settings |= {"http": f"{host}:0", "peer": f"{host}:0"}
        self.nodes: list[Node] = []
        for name in names:
            self.add(name)

    def add(self, name: str, node_type: type[Node] = Node, **settings: Any) -> Node:
        """Adds a node, and does not start it. Its `settings` override those of the cluster."""
        node = node_type(None, self.directory, name, **self.settings | settings)
        self.nodes.append(node)
        return node

    def __enter__(self):
        return self

    def __exit__(self, error, *_):
        for node in self.nodes:
            node.kill()
        if error:
            self.print_logs()

    def print_logs(self):
        for node in self.nodes:
            if node.log.exists():
                print(f"--- {node.name}\n{node.log.read_text()[-3000:]}")

    def launch(self, node: Node, program: Path | str) -> Node:
        """Starts a node, and waits only until it listens. It keeps its ports after a restart."""
        node.program = program
        first = self.nodes[0]
        if node is not first:
            node.settings["seed"] = first.settings.get("advertise_peer") or first.peer
        node.start(env=ENVIRONMENT)
        node.settings |= {"http": node.http, "peer": node.peer}
        return node

    def start_node(self, node, program):
        """Like `launch`, but waits until the node is ready."""
        self.launch(node, program).wait_until_ready()

    def start(self, program, voters, replication_factor=None):
        """Starts all nodes, makes an admin token, names the voters, and shards if asked to."""
        for node in self.nodes:
            self.start_node(node, program)
        first = self.nodes[0]
        self.token = first.call("POST", "/v1/tokens/first").json()["token"]
        for node in self.nodes:
            node.token = self.token
        self.converge()
        # A busy member can miss the time limit for its consent.
        body = {"voters": voters}
        retry("the voters", lambda: first.call("PUT", "/v1/cluster/voters", body), DEADLINE_S)
        if replication_factor:
            first.call("POST", "/v1/cluster/rebalance", {"replication_factor": replication_factor})
            for node in self.nodes:
                until("the layout", node.is_sharded)

    def converge(self):
        def agrees(node):
            members = node.send("GET", "/v1/cluster").json().get("members", [])
            present = [member for member in members if not member.get("absence")]
            is_converged = node.send("GET", "/v1/cluster/convergence?wait=5s").status == 200
            return len(present) == len(self.nodes) and is_converged

        until("equal data", lambda: all(map(agrees, self.nodes)))

    def cpu_s(self) -> float:
        return sum(cpu_s(node.process) for node in self.nodes)


class DevCluster:
    """An empty cluster of `grapevine dev` on free ports, which runs during a `with` block.

    `http_urls`, `redis_urls` and `peers` have one item for each node. All nodes write to `log`.
    """

    def __init__(self, program, directory, size, *flags):
        self.program = program
        self.size = size
        self.flags = flags
        self.data = directory / "dev"
        self.log = directory / "dev.log"

    def __enter__(self):
        command = [self.program, "dev", "--empty", f"--nodes={self.size}", f"--data={self.data}"]
        command += ["--http-port=0", "--peer-port=0", "--redis-port=0", *self.flags]
        with self.log.open("a") as log:
            self.process = subprocess.Popen(
                command, stdout=subprocess.PIPE, stderr=log, text=True, env=ENVIRONMENT
            )
        try:
            self.read_addresses()
            self.converge()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.communicate()
        print(f"--- grapevine dev\n{self.log.read_text()[-3000:]}")

    def read_addresses(self):
        welcome = ""
        while "Ctrl-C" not in welcome:
            line = self.process.stdout.readline()
            assert line, f"the cluster did not start: {welcome}"
            welcome += line
        rows = re.findall(r"(http://\S+) \W+([\d.]+:\d+) \W+([\d.]+:\d+)", welcome)
        assert len(rows) == self.size, welcome
        self.http_urls = [url for url, _, _ in rows]
        self.redis_urls = [f"redis://{address}" for _, address, _ in rows]
        self.peers = [address for _, _, address in rows]

    def control(self, action, name):
        """Runs a subcommand of `dev`, such as `cut` or `heal`, for one node."""
        command = [self.program, "dev", action, name, f"--data={self.data}"]
        subprocess.run(command, check=True, env=ENVIRONMENT)

    def converge(self):
        for url in self.http_urls:
            command = [self.program, "cluster", "wait", f"--members={self.size}", f"--node={url}"]
            subprocess.run(command, check=True, env=ENVIRONMENT)


def converge(*nodes):
    """Waits until the nodes see each other, and have the same data."""
    retry("the join", lambda: all(len(node.alive()) == len(nodes) for node in nodes), DEADLINE_S)
    path = "/v1/cluster/convergence?wait=5s"
    retry("convergence", lambda: all(node.call("GET", path) for node in nodes), DEADLINE_S)


def eventually(read, expected, limit_s=30):
    """Calls `read` until it returns `expected`."""
    began = time.monotonic()
    while (actual := read()) != expected:
        waited_s = time.monotonic() - began
        assert waited_s < limit_s, f"{actual!r} instead of {expected!r}"
        # Each call takes CPU time, so a long wait makes fewer of them.
        time.sleep(min(0.02 + waited_s / 10, 0.5))


def new_secret(program, path):
    command = [program, "secret", "new", "--out", path]
    subprocess.run(command, check=True, capture_output=True, env=ENVIRONMENT)
    return path


def retry(what, attempt, limit_s=300):
    """Calls `attempt` until its requests succeed and its result is true. Returns the result."""
    deadline, failure = time.monotonic() + limit_s, None
    while time.monotonic() < deadline:
        try:
            if result := attempt():
                return result
        except FAILURES as error:
            failure = error
        time.sleep(0.02)
    raise RuntimeError(f"{what} did not happen") from failure


def host_and_port(address):
    host, port = address.rsplit(":", 1)
    return host, int(port)


def free_ports(count, host="127.0.0.1"):
    sockets = [socket.create_server((host, 0)) for _ in range(count)]
    ports = [listener.getsockname()[1] for listener in sockets]
    for listener in sockets:
        listener.close()
    return ports


def proc(process, file, name):
    """Returns a number from a file in /proc, such as `VmHWM` from `status`."""
    text = Path(f"/proc/{process.pid}/{file}").read_text()
    return int(re.search(rf"^{name}:\s+(\d+)", text, re.M)[1])


def cpu_s(process):
    """Returns the CPU time of a process."""
    # The id of its CPU clock, as `clock_getcpuclockid` makes it.
    return time.clock_gettime((~process.pid << 3) | 2)


def timed(work):
    """Returns the seconds that `work` takes."""
    began = time.perf_counter()
    work()
    return time.perf_counter() - began
