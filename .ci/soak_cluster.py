"""The nodes of `soak`, their clients, and the proxies that delay the traffic between them."""

import asyncio
import http.client
import json
import os
import random
import socket
import subprocess
import threading
import time
from pathlib import Path

DELAY_S = 0.010
TIMEOUT_S = 60
# Clients of other programs connect from 127.0.0.1, so they cannot take the port of a stopped node.
HOST = f"127.{random.randrange(1, 255)}.{random.randrange(1, 255)}.1"
SETTINGS = {
    "remember-deletions-s": 120,
    "contact-history-age-s": 120,
    "contact-history-versions": 5,
    "topic-max-age-s": 60,
    "topic-max-messages": 50,
    # An expired value waits for this time before its clean-up.
    "max-clock-skew-ms": 10_000,
    # A larger cache would still be filling at the end, and hide a leak.
    "cache-mib": 8,
    "scrub-pause-ms": 2_000,
    "log-format": "json",
}


class Unavailable(Exception):
    """The node has refused a request for now, and has written nothing."""


def free_ports(count):
    sockets = [socket.create_server((HOST, 0)) for _ in range(count)]
    ports = [each.getsockname()[1] for each in sockets]
    for each in sockets:
        each.close()
    return ports


class Redis:
    def __init__(self, node):
        self.socket = socket.create_connection((HOST, node.redis_port), TIMEOUT_S)
        self.file = self.socket.makefile("rb")
        self.send("AUTH", node.cluster.token)

    def send(self, *words):
        parts = "".join(f"${len(str(word))}\r\n{word}\r\n" for word in words)
        self.socket.sendall(f"*{len(words)}\r\n{parts}".encode())
        return self.read()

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
    def __init__(self, cluster, name, ports):
        self.cluster, self.name = cluster, name
        self.http_port, self.redis_port, self.peer_port, self.proxy_port = ports
        self.data, self.log = cluster.directory / name, cluster.directory / f"{name}.log"
        self.process, self.http, self.redis = None, None, None
        self.is_running = self.is_serving = False

    def start(self):
        settings = SETTINGS | {
            "name": self.name,
            "data": self.data,
            "cluster-secret-file": self.cluster.secret,
            "http": f"{HOST}:{self.http_port}",
            "redis": f"{HOST}:{self.redis_port}",
            "peer": f"{HOST}:{self.peer_port}",
            "advertise-peer": f"{HOST}:{self.proxy_port}",
        }
        if self is not self.cluster.nodes[0]:
            settings["seed"] = f"{HOST}:{self.cluster.nodes[0].proxy_port}"
        flags = [f"--{name}={value}" for name, value in settings.items()]
        with self.log.open("a") as log:
            command = [self.cluster.program, "serve", *flags]
            self.process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=log)
        self.is_running = True

    def is_ready(self):
        assert self.process.poll() is None, f"{self.name} has ended: see {self.log}"
        try:
            self.is_serving = self.is_serving or bool(self.request("GET", "/readyz"))
        except (ConnectionError, Unavailable):
            self.disconnect()
        return self.is_serving

    def stop(self, signal):
        self.process.send_signal(signal)
        self.is_running = self.is_serving = False
        self.disconnect()

    def disconnect(self):
        for connection in filter(None, (self.http, self.redis)):
            connection.close()
        self.http = self.redis = None

    def open(self, method, path, body=None, headers=None, connection=None):
        """Sends a request, by default on a new connection. Returns when the headers are there."""
        headers = dict(headers or {})
        if self.cluster.token:
            headers["Authorization"] = f"Bearer {self.cluster.token}"
        if isinstance(body, dict):
            body, headers["Content-Type"] = json.dumps(body), "application/json"
        is_new = connection is None
        connection = connection or http.client.HTTPConnection(HOST, self.http_port, TIMEOUT_S)
        connection.request(method, path, body and body.encode(), headers)
        response = connection.getresponse()
        if is_new:
            # The response keeps the socket open until it is closed itself.
            connection.sock.close()
        return response

    def request(self, method, path, body=None, headers=None, allowed=()):
        """Returns the response, with its body in `value`."""
        self.http = self.http or http.client.HTTPConnection(HOST, self.http_port, TIMEOUT_S)
        began = time.monotonic()
        response = self.open(method, path, body, headers, self.http)
        text = response.read().decode(errors="replace")
        self.cluster.latencies.append(time.monotonic() - began)
        problem = f"{self.name}: {method} {path}: {response.status} {text[:500]}"
        if response.status == 503 and "grapevine:timeout" not in text:
            raise Unavailable(problem)
        assert response.status < 300 or response.status in allowed, problem
        is_json = text and "json" in response.getheader("Content-Type", "")
        response.value = json.loads(text) if is_json else text
        return response

    def get(self, path):
        return self.request("GET", path).value

    def items(self, path):
        """Returns all pages of a list."""
        page = self.get(f"{path}?limit=1000")
        items = page["items"]
        while page["next"]:
            page = self.get(f"{path}?limit=1000&cursor={page['next']}")
            items += page["items"]
        return items

    def command(self, *words):
        self.redis = self.redis or Redis(self)
        began = time.monotonic()
        reply = self.redis.send(*words)
        self.cluster.latencies.append(time.monotonic() - began)
        return reply

    def usage(self):
        """Returns the resources of the process, which must run."""
        process = Path(f"/proc/{self.process.pid}")
        pages = int((process / "statm").read_text().split()[1])
        times = (process / "stat").read_text().rpartition(")")[2].split()[11:13]
        # The file `reserve` has a constant size, and would make growth look small.
        files = [file for file in self.data.iterdir() if file.suffix in (".redb", ".log")]
        # redb doubles the length of its file, and leaves the new part as a hole. So the length says
        # little: it hides growth for a long time, and then jumps.
        disk_bytes = 512 * sum(file.stat().st_blocks for file in files)
        return {
            "memory_mib": pages * os.sysconf("SC_PAGE_SIZE") / 2**20,
            "disk_mib": disk_bytes / 2**20,
            "open_files": len(os.listdir(process / "fd")),
            "cpu_s": sum(map(int, times)) / os.sysconf("SC_CLK_TCK"),
        }


class Cluster:
    """Five nodes. The first two are never restarted, so that their leaks add up."""

    def __init__(self, program, directory):
        self.program, self.directory, self.secret = program, directory, directory / "secret"
        self.token, self.latencies = None, []
        ports = free_ports(20)
        self.nodes = [Node(self, f"node{n + 1}", ports[4 * n : 4 * n + 4]) for n in range(5)]
        self.steady, self.restarted = self.nodes[:2], self.nodes[2:]
        self.run("secret", "new", "--out", self.secret)
        loop = asyncio.new_event_loop()
        self.servers = loop.run_until_complete(start_proxies(self.nodes))
        threading.Thread(target=loop.run_forever, daemon=True).start()

    def run(self, *arguments):
        done = subprocess.run([self.program, *arguments], capture_output=True, text=True)
        assert done.returncode == 0, f"{arguments}: {done.stdout}{done.stderr}"
        return done.stdout

    def any(self):
        return random.choice([node for node in self.nodes if node.is_serving])

    def kill(self):
        for process in filter(None, (node.process for node in self.nodes)):
            process.kill()
            process.wait()


class StreamProxy(asyncio.Protocol):
    """One side of a TCP connection. It passes all that it reads to the other side, later."""

    def __init__(self, port=None, other=None):
        self.port, self.other, self.transport = port, other, None

    def connection_made(self, transport):
        self.transport = transport
        if self.port:
            transport.pause_reading()
            self.task = asyncio.create_task(self.connect())

    async def connect(self):
        connect = asyncio.get_running_loop().create_connection
        try:
            self.other, _ = await connect(
                lambda: StreamProxy(other=self.transport), HOST, self.port
            )
        except OSError:
            self.transport.close()
        else:
            self.transport.resume_reading()

    def data_received(self, data):
        asyncio.get_running_loop().call_later(DELAY_S, self.forward, data)

    def forward(self, data):
        if not self.other.is_closing():
            self.other.write(data)

    def connection_lost(self, _error):
        if self.other:
            asyncio.get_running_loop().call_later(DELAY_S, self.other.close)


class DatagramProxy(asyncio.DatagramProtocol):
    """Passes datagrams to a node, later. They come from the advertised address of their sender."""

    def __init__(self, port, sockets):
        self.port, self.sockets = port, sockets

    def datagram_received(self, data, sender):
        if source := self.sockets.get(sender[1]):
            asyncio.get_running_loop().call_later(DELAY_S, source.sendto, data, (HOST, self.port))


async def start_proxies(nodes):
    """Not every kernel has `netem`, and proxies need no root."""
    loop, sockets, servers = asyncio.get_running_loop(), {}, []
    for node in nodes:
        port = node.peer_port
        sockets[port], _ = await loop.create_datagram_endpoint(
            lambda: DatagramProxy(port, sockets), (HOST, node.proxy_port)
        )
        servers.append(
            await loop.create_server(lambda port=port: StreamProxy(port), HOST, node.proxy_port)
        )
    return servers
