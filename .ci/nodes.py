"""Nodes as processes with a cluster secret, for `fixtures` and `upgrade`."""

import http.client
import json
import os
import subprocess
from dataclasses import dataclass

from sandbox import DEADLINE_S, until

# Without the settings of the person who runs the script.
ENVIRONMENT = {name: it for name, it in os.environ.items() if not name.startswith("GRAPEVINE_")}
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


class Node:
    def __init__(self, cluster, name):
        self.cluster, self.name, self.process = cluster, name, None
        self.data, self.log = cluster.directory / name, cluster.directory / f"{name}.log"
        self.http = self.peer = f"{cluster.host}:0"

    def start(self, program):
        """Starts the node. It keeps its ports after a restart."""
        command = [program, "serve", "--name", self.name, "--cluster", self.cluster.name]
        command += ["--data", self.data, "--http", self.http, "--peer", self.peer]
        command += ["--cluster-secret-file", self.cluster.secret]
        if self is not self.cluster.nodes[0]:
            command += ["--seed", self.cluster.nodes[0].peer]
        with self.log.open("a") as log:
            self.process = subprocess.Popen(
                command, stdout=subprocess.PIPE, stderr=log, env=ENVIRONMENT
            )
        line = self.process.stdout.readline()
        assert line, f"{self.name} did not start"
        self.http, self.peer = (json.loads(line)[it] for it in ("http", "peer"))
        until(f"{self.name} to be ready", lambda: self.send("GET", "/readyz").status == 200)

    def stop(self):
        self.process.terminate()
        assert self.process.wait(DEADLINE_S) == 0, f"{self.name} did not end cleanly"

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def send(self, method, path, body=None, headers=None):
        """Returns the response, whatever its status. A dictionary is sent as JSON."""
        headers = {"Authorization": f"Bearer {self.cluster.token}"} | (headers or {})
        if not self.cluster.token:
            del headers["Authorization"]
        if isinstance(body, dict):
            body, headers = json.dumps(body), JSON | headers
        connection = http.client.HTTPConnection(self.http, timeout=DEADLINE_S)
        try:
            connection.request(method, path, body and body.encode(), headers)
            response = connection.getresponse()
            return Response(response.status, response.headers, response.read())
        finally:
            connection.close()

    def call(self, method, path, body=None, headers=None):
        """Sends a request that must succeed."""
        response = self.send(method, path, body, headers)
        assert response.status < 300, f"{self.name}: {method} {path}: {response.body}"
        return response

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
    """Nothing runs after the `with` block. A failure in it prints the logs."""

    def __init__(self, directory, names, secret, host="127.0.0.1"):
        directory.mkdir()
        self.directory, self.name, self.secret, self.host = directory, directory.name, secret, host
        self.token = ""
        self.nodes = [Node(self, name) for name in names]

    def __enter__(self):
        return self

    def __exit__(self, error, *_):
        for node in self.nodes:
            node.kill()
            if error and node.log.exists():
                print(f"--- {node.name}\n{node.log.read_text()[-3000:]}")

    def start(self, program, voters, replication_factor=None):
        """Starts all nodes, makes an admin token, names the voters, and shards if asked to."""
        for node in self.nodes:
            node.start(program)
        first = self.nodes[0]
        self.token = first.call("POST", "/v1/tokens/first").json()["token"]
        self.converge()
        first.call("PUT", "/v1/cluster/voters", {"voters": voters})
        if replication_factor:
            first.call("POST", "/v1/cluster/rebalance", {"replication_factor": replication_factor})
            for node in self.nodes:
                layout = lambda: node.call("GET", "/v1/cluster/layout").json()
                until("the layout", lambda: layout()["sharding"] and layout()["settled"])

    def converge(self):
        def agrees(node):
            members = node.send("GET", "/v1/cluster").json().get("members", [])
            is_converged = node.send("GET", "/v1/cluster/convergence?wait=5s").status == 200
            return len(members) == len(self.nodes) and is_converged

        until("equal data", lambda: all(map(agrees, self.nodes)))


def new_secret(program, path):
    command = [program, "secret", "new", "--out", path]
    subprocess.run(command, check=True, capture_output=True, env=ENVIRONMENT)
    return path
