"""The nodes of the soak test, their clients, and the proxies that delay their traffic."""

import asyncio
import json
import os
import random
import subprocess
import threading
import time

from support.nodes import Node, Redis, cpu_s, free_ports, proc

DELAY_S = 0.010
# Clients of other programs connect from 127.0.0.1, so they cannot take the port of a stopped node.
HOST = f"127.{random.randrange(1, 255)}.{random.randrange(1, 255)}.1"
SETTINGS = {
    "remember_deletions_s": 120,
    "contact_history_age_s": 120,
    "contact_history_versions": 5,
    "topic_max_age_s": 60,
    "topic_max_messages": 50,
    # An expired value waits for this time before its clean-up.
    "max_clock_skew_ms": 10_000,
    # A larger cache would still be filling at the end, and hide a leak.
    "cache_mib": 8,
    "scrub_pause_ms": 2_000,
    "log_format": "json",
}


class Unavailable(Exception):
    """The node has refused a request for now, and has written nothing."""


class SoakNode(Node):
    """A node with fixed ports. It keeps its connections open, and records their latencies."""

    def __init__(self, cluster, name, ports):
        http, redis, peer, proxy = (f"{HOST}:{port}" for port in ports)
        settings = SETTINGS | {"http": http, "redis": redis, "peer": peer, "advertise_peer": proxy}
        settings["cluster_secret_file"] = cluster.secret
        super().__init__(cluster.program, cluster.directory, name, **settings)
        self.cluster = cluster
        self.peer_port, self.proxy_port = ports[2:]
        self.http_connection = self.redis_connection = None
        self.is_running = self.is_serving = False

    def spawn(self):
        super().spawn(stdout=subprocess.DEVNULL)
        self.is_running = True

    def is_ready(self):
        assert self.process.poll() is None, f"{self.name} has ended: see {self.log}"
        try:
            self.is_serving = self.is_serving or bool(self.request("GET", "/readyz"))
        except (ConnectionError, Unavailable):
            self.disconnect()
        return self.is_serving

    def send_signal(self, signal):
        self.process.send_signal(signal)
        self.is_running = self.is_serving = False
        self.disconnect()

    def disconnect(self):
        for connection in filter(None, (self.http_connection, self.redis_connection)):
            connection.close()
        self.http_connection = self.redis_connection = None

    def open(self, method, path):
        """Sends a request on a new connection. Returns when the headers are there."""
        connection = self.connect()
        response = connection.begin(method, path)
        # The response keeps the socket open until it is closed itself.
        connection.sock.close()
        return response

    def request(self, method, path, body=None, headers=None, allowed=()):
        """Returns the response, with its body in `value`."""
        self.http_connection = self.http_connection or self.connect()
        began = time.monotonic()
        response = self.http_connection.begin(method, path, body, headers)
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
        self.redis_connection = self.redis_connection or Redis(self)
        began = time.monotonic()
        reply = self.redis_connection.send(*words)
        self.cluster.latencies.append(time.monotonic() - began)
        return reply

    def usage(self):
        """Returns the resources of the process, which must run."""
        # The file `reserve` has a constant size, and would make growth look small.
        files = [file for file in self.data.iterdir() if file.suffix in (".redb", ".log")]
        # redb doubles the length of its file, and leaves the new part as a hole. So the length says
        # little: it hides growth for a long time, and then jumps.
        disk_bytes = 512 * sum(file.stat().st_blocks for file in files)
        return {
            "memory_mib": proc(self.process, "status", "VmRSS") / 1024,
            "disk_mib": disk_bytes / 2**20,
            "open_files": len(os.listdir(f"/proc/{self.process.pid}/fd")),
            "cpu_s": cpu_s(self.process),
        }


class Cluster:
    """Five nodes. The first two are never restarted, so that their leaks add up."""

    def __init__(self, program, directory):
        self.program = program
        self.directory = directory
        self.secret = directory / "secret"
        self.latencies = []
        ports = free_ports(20, HOST)
        self.nodes = [SoakNode(self, f"node{n + 1}", ports[4 * n : 4 * n + 4]) for n in range(5)]
        for node in self.nodes[1:]:
            node.settings["seed"] = self.nodes[0].settings["advertise_peer"]
        self.steady = self.nodes[:2]
        self.restarted = self.nodes[2:]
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
        for node in self.nodes:
            node.kill()


class StreamProxy(asyncio.Protocol):
    """One side of a TCP connection. It passes all that it reads to the other side, later."""

    def __init__(self, port=None, other=None):
        self.port = port
        self.other = other
        self.transport = None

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
        self.port = port
        self.sockets = sockets

    def datagram_received(self, data, sender):
        if source := self.sockets.get(sender[1]):
            asyncio.get_running_loop().call_later(DELAY_S, source.sendto, data, (HOST, self.port))


async def start_proxies(nodes):
    """Not every kernel has `netem`, and proxies need no root."""
    loop = asyncio.get_running_loop()
    sockets = {}
    servers = []
    for node in nodes:
        port = node.peer_port
        sockets[port], _ = await loop.create_datagram_endpoint(
            lambda port=port: DatagramProxy(port, sockets), (HOST, node.proxy_port)
        )
        servers.append(
            await loop.create_server(lambda port=port: StreamProxy(port), HOST, node.proxy_port)
        )
    return servers
