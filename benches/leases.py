#!/usr/bin/env python3
"""Renews 1,000 leases each second, in a Grapevine cluster and in an etcd cluster of three nodes each, on this machine.
Prints how much CPU time and disk the nodes use, and how much slower other writes to Grapevine become.

    cargo build --release && benches/leases.py                  needs etcd (Debian: etcd-server)
    LEASES=5000 SECONDS=60 benches/leases.py target/release/grapevine

Both are used over HTTP with JSON. The time of the client does not count, but it runs on the same machine.
"""

import json
import os
import re
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parent.parent / ".ci"))
from nodes import Connection, Node, cpu_s, free_ports, host_and_port, new_secret, proc, retry

LEASES = int(os.environ.get("LEASES", 1000))
SECONDS = int(os.environ.get("SECONDS", 30))
PROGRAM = sys.argv[1] if len(sys.argv) > 1 else "target/release/grapevine"
NODES = 3
CLIENTS = 15
ROUNDS = 3


def encoded(method, path, body):
    """Returns a request as it is sent. Renewals are encoded once: the client must not take the CPU from the nodes."""
    body = json.dumps(body).encode()
    head = f"{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n"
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

    def __init__(self, directory):
        secret, nodes = new_secret(PROGRAM, f"{directory}/secret"), []
        for index in range(NODES):
            settings = {"cluster_secret_file": secret, "seed": nodes[0].peer if nodes else None}
            nodes.append(Node(PROGRAM, directory, f"node-{index}", os.devnull, **settings).start())
        self.addresses, self.processes, self.granted = [it.http for it in nodes], [it.process for it in nodes], {}
        voters = {"voters": [node.name for node in nodes]}
        retry("a group of voters", lambda: nodes[0].call("PUT", "/v1/cluster/voters", voters), 60)

    def grant(self, connection, number):
        if number not in self.granted:
            path = f"/v1/leases/bench-{number}"
            lease = connection.call("POST", f"{path}/acquire", {"holder": "bench", "ttl": 600}).json()
            self.granted[number] = (f"{path}/renew", {"token": lease["token"]})
        return self.granted[number]

    def write(self):
        """Returns how many key-values clients write in a second."""
        nodes = [flag for address in self.addresses for flag in ("--node", f"http://{address}")]
        command = [PROGRAM, "stress", *nodes, "--connections", "16", "--duration", "3s", "--mix", "kv", "--json"]
        ran = subprocess.run(command, check=True, capture_output=True, text=True)
        return json.loads(ran.stdout)["per_second"]


class Etcd:
    name = "etcd"

    def __init__(self, directory):
        ports, peers = free_ports(NODES), free_ports(NODES)
        cluster = ",".join(f"node-{index}=http://127.0.0.1:{port}" for index, port in enumerate(peers))
        self.addresses, self.processes = [f"127.0.0.1:{port}" for port in ports], []
        for index, port in enumerate(ports):
            client, peer = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{peers[index]}"
            flags = ["--name", f"node-{index}", "--data-dir", f"{directory}/etcd-{index}", "--initial-cluster", cluster]
            flags += ["--listen-client-urls", client, "--advertise-client-urls", client]
            flags += ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
            self.processes.append(subprocess.Popen(["etcd", *flags], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
        retry("a leader of etcd", lambda: self.grant(Connection(self.addresses[0]), 0), 60)

    def grant(self, connection, _number):
        lease = connection.call("POST", "/v3/lease/grant", {"TTL": 60}).json()
        return ("/v3/lease/keepalive", {"ID": lease["ID"]})


def used(cluster):
    """Returns the CPU time and the written bytes of all nodes."""
    return sum(map(cpu_s, cluster.processes)), sum(proc(it, "io", "write_bytes") for it in cluster.processes)


def measure(cluster, what):
    """Prints what the nodes use for a while."""
    before, began = used(cluster), time.monotonic()
    time.sleep(SECONDS)
    after, lasted = used(cluster), time.monotonic() - began
    cores, written = ((late - early) / lasted for early, late in zip(before, after))
    print(f"{cluster.name}, {what}: {cores * 100:.1f} % of a core, {written / 1000:.1f} kB/s written", flush=True)


class Renewing:
    """Renews all leases each second, through all nodes."""

    def __init__(self, cluster):
        self.stop, self.renewed, self.late = threading.Event(), 0, 0
        self.threads = [threading.Thread(target=self.run, args=(cluster, index)) for index in range(CLIENTS)]
        self.ready = threading.Barrier(CLIENTS + 1)
        for thread in self.threads:
            thread.start()
        self.ready.wait()

    def run(self, cluster, index):
        connection = Connection(cluster.addresses[index % NODES])
        leases = [encoded("POST", *cluster.grant(connection, number)) for number in range(index, LEASES, CLIENTS)]
        renewing = socket.create_connection(host_and_port(cluster.addresses[index % NODES]))
        self.ready.wait()
        due = time.monotonic()
        while not self.stop.is_set():
            for request in leases:
                exchange(renewing, request)
            self.renewed += len(leases)
            due += 1
            self.late += time.monotonic() > due
            time.sleep(max(0, due - time.monotonic()))

    def end(self):
        self.stop.set()
        for thread in self.threads:
            thread.join()


def main():
    with tempfile.TemporaryDirectory(dir=os.environ.get("TMPDIR", "target")) as directory:
        for kind in (Grapevine, Etcd):
            cluster = kind(directory)
            try:
                measure(cluster, "idle")
                renewing = Renewing(cluster)
                measure(cluster, f"{LEASES} leases renewed each second")
                renewing.end()
                print(f"  {renewing.renewed} renewals, {renewing.late} rounds took more than a second", flush=True)
                if kind is Grapevine:
                    compare_writes(cluster)
            finally:
                for process in cluster.processes:
                    process.kill()
                    process.wait()


def compare_writes(cluster):
    """Writes key-values with and without renewals, in turn."""
    rates = {"without leases": [], "with leases": []}
    for _ in range(ROUNDS):
        rates["without leases"].append(cluster.write())
        renewing = Renewing(cluster)
        rates["with leases"].append(cluster.write())
        renewing.end()
    for what, measured in rates.items():
        print(f"key-values written in a second {what}: {statistics.median(measured):.0f} (median of {sorted(measured)})")


main()
