"""Renews many leases each second, in three Grapevine nodes and then in three etcd nodes.

    python3 -m benches.system.leases
    python3 -m benches.system.leases --leases 5000 --seconds 60

Prints the CPU time and the disk writes of the nodes, and how much slower other writes to Grapevine
become. The client uses HTTP and JSON for both. It runs on the same machine, but its CPU time does
not count. If etcd is missing (Debian: etcd-server), it is skipped.
"""

import contextlib
import json
import os
import re
import shutil
import socket
import statistics
import threading
import time
from pathlib import Path

from tests.system.support.nodes import (
    Cluster,
    Connection,
    cpu_s,
    free_ports,
    host_and_port,
    new_secret,
    proc,
    retry,
)

from .common import argument_parser, disk_directory, spawn, write_rate

NODES = 3
CLIENTS = 15
ROUNDS = 3


def encode_request(method, path, body):
    """Encodes a request in advance, so that the client takes little CPU time from the nodes."""
    body = json.dumps(body).encode()
    head = (
        f"{method} {path} HTTP/1.1\r\nHost: localhost\r\n"
        f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n"
    )
    return head.encode() + body


def exchange(connection, request):
    """Sends an encoded request, and reads its response."""
    connection.sendall(request)
    response = connection.recv(65_536)
    while not is_complete(response):
        response += connection.recv(65_536)
    if not response.startswith(b"HTTP/1.1 200"):
        raise RuntimeError(f"{request}: {response}")


def is_complete(response):
    head, end, body = response.partition(b"\r\n\r\n")
    length = re.search(rb"(?i)content-length: (\d+)", head)
    return bool(end) and (len(body) >= int(length[1]) if length else body.endswith(b"0\r\n\r\n"))


class Grapevine:
    name = "Grapevine"

    def __init__(self, directory, cleanup):
        secret = new_secret(OPTIONS.program, f"{directory}/secret")
        cluster = cleanup.enter_context(Cluster(Path(directory), secret=secret))
        for index in range(NODES):
            cluster.launch(cluster.add(f"node-{index}", log=os.devnull), OPTIONS.program)
        nodes = cluster.nodes
        self.addresses = [node.http for node in nodes]
        self.processes = [node.process for node in nodes]
        self.granted = {}
        voters = {"voters": [node.name for node in nodes]}
        retry("a group of voters", lambda: nodes[0].call("PUT", "/v1/cluster/voters", voters), 60)

    def grant(self, connection, number):
        if number not in self.granted:
            path = f"/v1/leases/bench-{number}"
            lease = connection.call(
                "POST", f"{path}/acquire", {"holder": "bench", "ttl": 600}
            ).json()
            self.granted[number] = (f"{path}/renew", {"token": lease["token"]})
        return self.granted[number]

    def write_rate(self):
        return write_rate(OPTIONS.program, self.addresses, connections=16, seconds=3)


class Etcd:
    name = "etcd"

    def __init__(self, directory, cleanup):
        ports = free_ports(NODES)
        peers = free_ports(NODES)
        cluster = ",".join(
            f"node-{index}=http://127.0.0.1:{port}" for index, port in enumerate(peers)
        )
        self.addresses = [f"127.0.0.1:{port}" for port in ports]
        self.processes = []
        for index, port in enumerate(ports):
            client = f"http://127.0.0.1:{port}"
            peer = f"http://127.0.0.1:{peers[index]}"
            flags = ["--name", f"node-{index}", "--data-dir", f"{directory}/etcd-{index}"]
            flags += ["--initial-cluster", cluster]
            flags += ["--listen-client-urls", client, "--advertise-client-urls", client]
            flags += ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
            self.processes.append(spawn(cleanup, ["etcd", *flags]))
        retry("a leader of etcd", lambda: self.grant(Connection(self.addresses[0]), 0), 60)

    def grant(self, connection, _number):
        lease = connection.call("POST", "/v3/lease/grant", {"TTL": 60}).json()
        return ("/v3/lease/keepalive", {"ID": lease["ID"]})


def resource_usage(cluster):
    """Returns the CPU time and the written bytes of all nodes."""
    return sum(map(cpu_s, cluster.processes)), sum(
        proc(process, "io", "write_bytes") for process in cluster.processes
    )


def measure(cluster, what):
    """Prints what the nodes use for a while."""
    before = resource_usage(cluster)
    began = time.monotonic()
    time.sleep(OPTIONS.seconds)
    after = resource_usage(cluster)
    elapsed = time.monotonic() - began
    cores, written = ((late - early) / elapsed for early, late in zip(before, after, strict=True))
    print(
        f"{cluster.name}, {what}: {cores * 100:.1f} % of a core, {written / 1000:.1f} kB/s written",
        flush=True,
    )


class Renewer:
    """Renews all leases each second, through all nodes."""

    def __init__(self, cluster):
        self.stop = threading.Event()
        self.renewals = 0
        self.late_rounds = 0
        self.threads = [
            threading.Thread(target=self.run, args=(cluster, index)) for index in range(CLIENTS)
        ]
        self.ready = threading.Barrier(CLIENTS + 1)
        for thread in self.threads:
            thread.start()
        self.ready.wait()

    def run(self, cluster, index):
        connection = Connection(cluster.addresses[index % NODES])
        leases = [
            encode_request("POST", *cluster.grant(connection, number))
            for number in range(index, OPTIONS.leases, CLIENTS)
        ]
        stream = socket.create_connection(host_and_port(cluster.addresses[index % NODES]))
        self.ready.wait()
        due = time.monotonic()
        while not self.stop.is_set():
            for request in leases:
                exchange(stream, request)
            self.renewals += len(leases)
            due += 1
            self.late_rounds += time.monotonic() > due
            time.sleep(max(0, due - time.monotonic()))

    def end(self):
        self.stop.set()
        for thread in self.threads:
            thread.join()


def compare_writes(cluster):
    """Writes key-values with and without renewals, in turn."""
    rates = {"without leases": [], "with leases": []}
    for _ in range(ROUNDS):
        rates["without leases"].append(cluster.write_rate())
        renewer = Renewer(cluster)
        rates["with leases"].append(cluster.write_rate())
        renewer.end()
    for what, measured in rates.items():
        print(
            f"values written in a second {what}: "
            f"{statistics.median(measured):.0f} (median of {sorted(measured)})"
        )


def run(cluster_type):
    with disk_directory() as directory, contextlib.ExitStack() as cleanup:
        cluster = cluster_type(directory, cleanup)
        measure(cluster, "idle")
        renewer = Renewer(cluster)
        measure(cluster, f"{OPTIONS.leases} leases renewed each second")
        renewer.end()
        print(f"  {renewer.renewals} renewals, {renewer.late_rounds} rounds took over a second")
        if cluster_type is Grapevine:
            compare_writes(cluster)


def parse_options():
    parser = argument_parser(__doc__)
    parser.add_argument("--leases", type=int, default=1000)
    parser.add_argument("--seconds", type=int, default=30, help="the length of a measurement")
    return parser.parse_args()


if __name__ == "__main__":
    OPTIONS = parse_options()
    run(Grapevine)
    if shutil.which("etcd"):
        run(Etcd)
    else:
        print("SKIPPED: etcd")
