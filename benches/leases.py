#!/usr/bin/env python3
"""Renews 1,000 leases each second, in a Grapevine cluster and in an etcd cluster of three nodes each, on this machine.
Prints how much CPU time and disk the nodes use, and how much slower other writes to Grapevine become.

    cargo build --release && benches/leases.py                  needs etcd (Debian: etcd-server)
    LEASES=5000 SECONDS=60 benches/leases.py target/release/grapevine

Both are used over HTTP with JSON. The time of the client does not count, but it runs on the same machine.
"""

import http.client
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

LEASES = int(os.environ.get("LEASES", 1000))
SECONDS = int(os.environ.get("SECONDS", 30))
PROGRAM = sys.argv[1] if len(sys.argv) > 1 else "target/release/grapevine"
NODES = 3
CLIENTS = 15
ROUNDS = 3


def free_ports(count):
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [each.getsockname()[1] for each in sockets]
    for each in sockets:
        each.close()
    return ports


class Connection:
    """A connection that stays open."""

    def __init__(self, port):
        self.http = http.client.HTTPConnection("127.0.0.1", port, timeout=30)

    def send(self, method, path, body):
        self.http.request(method, path, json.dumps(body), {"Content-Type": "application/json"})
        response = self.http.getresponse()
        text = response.read()
        if response.status >= 300:
            raise RuntimeError(f"{method} {path}: {response.status} {text}")
        return json.loads(text or "null")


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


def until(what, holds):
    deadline = time.monotonic() + 60
    while True:
        try:
            return holds()
        except (OSError, RuntimeError, http.client.HTTPException) as error:
            if time.monotonic() > deadline:
                raise RuntimeError(f"{what} did not happen") from error
            time.sleep(0.1)


class Grapevine:
    name = "Grapevine"

    def __init__(self, directory):
        self.ports, peers = free_ports(NODES), free_ports(NODES)
        secret = f"{directory}/secret"
        subprocess.run([PROGRAM, "secret", "new", "--out", secret], check=True, capture_output=True)
        self.processes, self.granted = [], {}
        for index, port in enumerate(self.ports):
            flags = ["--name", f"node-{index}", "--data", f"{directory}/grapevine-{index}", "--cluster-secret-file", secret]
            flags += ["--http", f"127.0.0.1:{port}", "--peer", f"127.0.0.1:{peers[index]}"]
            flags += ["--seed", f"127.0.0.1:{peers[0]}"] if index else []
            self.processes.append(subprocess.Popen([PROGRAM, "serve", *flags], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
        names = [f"node-{index}" for index in range(NODES)]
        put = lambda: Connection(self.ports[0]).send("PUT", "/v1/cluster/voters", {"voters": names})
        until("a group of voters", put)

    def grant(self, connection, number):
        if number not in self.granted:
            path = f"/v1/leases/bench-{number}"
            lease = connection.send("POST", f"{path}/acquire", {"holder": "bench", "ttl": 600})
            self.granted[number] = (f"{path}/renew", {"token": lease["token"]})
        return self.granted[number]

    def write(self):
        """Returns how many key-values clients write in a second."""
        nodes = [flag for port in self.ports for flag in ("--node", f"http://127.0.0.1:{port}")]
        command = [PROGRAM, "stress", *nodes, "--connections", "16", "--duration", "3s", "--mix", "kv", "--json"]
        ran = subprocess.run(command, check=True, capture_output=True, text=True)
        return json.loads(ran.stdout)["per_second"]


class Etcd:
    name = "etcd"

    def __init__(self, directory):
        self.ports, peers = free_ports(NODES), free_ports(NODES)
        cluster = ",".join(f"node-{index}=http://127.0.0.1:{port}" for index, port in enumerate(peers))
        self.processes = []
        for index, port in enumerate(self.ports):
            client, peer = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{peers[index]}"
            flags = ["--name", f"node-{index}", "--data-dir", f"{directory}/etcd-{index}", "--initial-cluster", cluster]
            flags += ["--listen-client-urls", client, "--advertise-client-urls", client]
            flags += ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
            self.processes.append(subprocess.Popen(["etcd", *flags], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
        until("a leader of etcd", lambda: self.grant(Connection(self.ports[0]), 0))

    def grant(self, connection, _number):
        lease = connection.send("POST", "/v3/lease/grant", {"TTL": 60})
        return ("/v3/lease/keepalive", {"ID": lease["ID"]})


def used(cluster):
    """Returns the CPU time and the written bytes of all nodes."""
    seconds, written = 0.0, 0
    for process in cluster.processes:
        with open(f"/proc/{process.pid}/stat", encoding="ascii") as file:
            fields = file.read().rsplit(")", 1)[1].split()
        seconds += (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
        with open(f"/proc/{process.pid}/io", encoding="ascii") as file:
            written += int(re.search(r"^write_bytes: (\d+)", file.read(), re.M)[1])
    return seconds, written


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
        connection = Connection(cluster.ports[index % NODES])
        leases = [encoded("POST", *cluster.grant(connection, number)) for number in range(index, LEASES, CLIENTS)]
        renewing = socket.create_connection(("127.0.0.1", cluster.ports[index % NODES]))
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
