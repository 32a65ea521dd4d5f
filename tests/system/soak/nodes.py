"""The nodes of the soak test, each behind a proxy that delays its peers."""

import json
import os
import random
import subprocess
import time
from typing import Any

from support.nodes import ENVIRONMENT, Cluster, Node, Redis, cpu_s, free_ports, proc
from support.proxy import Proxy, forward_datagrams

NODES = 5
# The first nodes are never restarted, so that their leaks add up.
STEADY_NODES = 2
DELAY_S = 0.010
# Clients of other programs connect from 127.0.0.1, so they cannot take the port of a stopped node.
HOST = f"127.{random.randrange(1, 255)}.{random.randrange(1, 255)}.1"
SETTINGS = {
    # The name of $SOAK_OUT need not be a valid name of a cluster.
    "cluster": None,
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

    def __init__(self, *arguments: Any, **settings: Any) -> None:
        super().__init__(*arguments, **settings)
        self.latencies: list[float] = []
        self.http_connection = self.redis_connection = None
        self.is_running = self.is_serving = False

    def spawn(self, **options: Any) -> None:
        super().spawn(**{"stdout": subprocess.DEVNULL, "env": ENVIRONMENT} | options)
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
        self.latencies.append(time.monotonic() - began)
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
        self.latencies.append(time.monotonic() - began)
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


def add_nodes(cluster: Cluster) -> None:
    # The proxies come first, so that they cannot take a port that was found free for a node.
    proxies = [Proxy(DELAY_S, HOST) for _ in range(NODES)]
    addresses = (f"{HOST}:{port}" for port in free_ports(3 * NODES, HOST))
    for number, proxy in enumerate(proxies, 1):
        settings = SETTINGS | {name: next(addresses) for name in ("http", "redis", "peer")}
        node = cluster.add(f"node{number}", SoakNode, advertise_peer=proxy.address, **settings)
        proxy.forward_to(node.peer)
    forward_datagrams(proxies)


def any_node(cluster: Cluster) -> SoakNode:
    return random.choice([node for node in cluster.nodes if node.is_serving])
