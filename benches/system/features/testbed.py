"""The nodes of one feature at one size, the ways to reach them, and their clocks."""

import json
import os
import resource
import subprocess
import time
import uuid
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import urlencode

from tests.system.support.nodes import ENVIRONMENT, Connection, Node, cpu_s, new_secret, retry
from tests.system.support.proxy import Proxy

from ..common import start_node
from ..peers.merge import batches
from ..users.user import now_ms

if TYPE_CHECKING:
    from .interfaces import Driver

Json = dict[str, Any]
ROUND_TRIP_S = 0.02
IDLE_PERIOD_S = 0.01


@dataclass
class Row:
    """`baseline` is the title of another row. `count` is the result that `work` must return.

    A `flat` row does the same work at both sizes. A row that runs `once` cannot be repeated.
    """

    title: str
    work: Callable[[], object]
    baseline: str = ""
    count: int | None = None
    flat: bool = False
    once: bool = False
    by_wall: bool = False


class Cost(NamedTuple):
    cpu_s: float
    node_s: float
    wall_s: float


def family_cpu_s(pid: int) -> float:
    """Returns the CPU time of a process and of its descendants, also of those that have ended."""
    # A process can end at any moment.
    with suppress(OSError):
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        ended_s = sum(map(int, fields[13:15])) / os.sysconf("SC_CLK_TCK")
        lists = Path(f"/proc/{pid}/task").glob("*/children")
        children = [int(child) for path in lists for child in path.read_text().split()]
        return time.clock_gettime((~pid << 3) | 2) + ended_s + sum(map(family_cpu_s, children))
    return 0


class Testbed:
    """All requests go to `address` with `token`."""

    def __init__(
        self,
        program: str,
        folder: Path,
        cleanup: ExitStack,
        size: int,
        clients: "dict[str, Driver]",
    ) -> None:
        self.program, self.folder, self.cleanup = os.path.abspath(program), folder, cleanup
        self.size, self.clients = size, clients
        self.nodes: list[Node] = []
        self.peer_pids: list[int] = []
        self.secret = new_secret(self.program, folder / "secret")
        self.use(self.new_cluster())

    def start(self, **settings: object) -> Node:
        settings |= {"cluster_secret_file": self.secret, "redis": "127.0.0.1:0"}
        name = f"n{len(self.nodes)}"
        self.nodes.append(start_node(self.cleanup, self.program, self.folder, name, **settings))
        return self.nodes[-1]

    def new_cluster(self) -> Node:
        node = self.start(user_requests_per_s=0)
        response = retry("a token", lambda: node.call("POST", "/v1/tokens/first"))
        node.token = response.json()["token"]
        return node

    def use(self, node: Node, token: str | None = None, address: str | None = None) -> None:
        self.node, self.address = node, address or node.http
        self.token = token or node.token or ""
        self.http = Connection(self.address, token=self.token)
        self.cleanup.callback(self.http.close)

    def use_slow_line(self, node: Node) -> None:
        proxy = Proxy(ROUND_TRIP_S / 2)
        proxy.forward_to(node.http)
        self.use(node, address=proxy.address)

    def clocks(self) -> Cost:
        """Leaves out the other threads of this process, which are the slow line."""
        running = [
            node.process for node in self.nodes if node.process and node.process.returncode is None
        ]
        node_s = sum(map(cpu_s, running)) + sum(map(family_cpu_s, self.peer_pids))
        ended = resource.getrusage(resource.RUSAGE_CHILDREN)
        client_s = sum(client.cpu_s() for client in self.clients.values()) + time.thread_time()
        return Cost(node_s + client_s + ended.ru_utime + ended.ru_stime, node_s, time.monotonic())

    def settle(self) -> None:
        """Waits up to two seconds for the end of background work, such as a flush."""
        for _ in range(200):
            before_s = self.clocks().cpu_s
            time.sleep(IDLE_PERIOD_S)
            if self.clocks().cpu_s - before_s < IDLE_PERIOD_S / 5:
                return

    def run(self, *words: object) -> bytes:
        """Runs a command of the program in the folder, and returns its output."""
        env = ENVIRONMENT | {"GRAPEVINE_NODE": f"http://{self.address}"}
        env["GRAPEVINE_TOKEN"] = self.token
        command = [self.program, *map(str, words)]
        result = subprocess.run(command, env=env, cwd=self.folder, capture_output=True)
        assert result.returncode == 0, result.stderr.decode()
        return result.stdout

    def call(self, method: str, path: str, body: object = None, **headers: str) -> Any:
        response = self.http.call(method, f"/v1/{path}", body, headers)
        return response.json() if response.body[:1] == b"{" else response.body

    def page(self, path: str, **query: object) -> Json:
        if "where" in query:
            query["where"] = json.dumps(query["where"])
        page: Json = self.call("GET", f"{path}?{urlencode(query)}")
        return page

    def pages(self, path: str, **query: object) -> Iterator[Json]:
        cursor = "since" if path == "changes" else "cursor"
        while True:
            yield (page := self.page(path, **{"limit": 1_000} | query))
            if not page["next"]:
                return
            query[cursor] = page["next"]

    def read(self, path: str, **query: object) -> int:
        """Reads a whole list, and returns its length."""
        return sum(len(page["items"]) for page in self.pages(path, **query))

    def batch(self, writes: list[Json], per_request: int = 1_000) -> None:
        for first in range(0, len(writes), per_request):
            body = {"writes": writes[first : first + per_request]}
            for result in self.call("POST", "batch", body, Prefer="return=minimal")["results"]:
                assert result["status"] < 300, result

    def merge(self, edits: Iterable[Json]) -> list[Json]:
        results = []
        for batch in batches([{"id": str(uuid.uuid4()), "at": now_ms()} | edit for edit in edits]):
            results += self.call("POST", "merge", {"now": now_ms(), "edits": batch})["results"]
        assert all(result["status"] == "applied" for result in results), results[0]
        return results
