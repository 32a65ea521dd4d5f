"""Two nodes of Grapevine with the default settings, and a link between them that can be cut."""

import asyncio
import os
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from tests.system.support.nodes import Node, retry
from tests.system.support.proxy import Proxy, forward_datagrams, run_in_background

from ..common import converge, start_node
from .workloads import Records

# A node flushes after half a second without a write. Then it uses far less than this in a second.
IDLE_CPU_S = 0.06


class Link(Proxy):
    """Calls `on_connection` for each connection that it forwards."""

    def __init__(self, on_connection: Callable[[], None]) -> None:
        super().__init__()
        self.on_connection = on_connection
        self.is_cut = False
        self.writers: list[asyncio.StreamWriter] = []

    async def connect(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if self.is_cut:
            writer.close()
            return
        self.on_connection()
        self.writers.append(writer)
        await super().connect(reader, writer)

    async def cut(self) -> None:
        self.is_cut = True
        while self.writers:
            self.writers.pop().close()


class Nodes:
    """Each step returns the CPU seconds of both nodes until they are idle again."""

    def __init__(self, program: str, directory: Path, cleanup: ExitStack) -> None:
        self.nodes: list[Node] = []
        self.cpu_s_at_connection: float | None = None
        self.links = [Link(self.note_connection), Link(self.note_connection)]
        for link in self.links:
            link.is_cut = True
        for name, link, seed in zip("ab", self.links, [None, self.links[0].address], strict=True):
            node = start_node(
                cleanup, program, directory, name, advertise_peer=link.address, seed=seed
            )
            link.forward_to(node.peer)
            self.nodes.append(node)
        forward_datagrams([*self.links])
        self.cpu_s_when_idle()

    def cpu_s(self) -> float:
        # The clock that `clock_getcpuclockid` returns. The figures in /proc have steps of 10 ms.
        clocks = [~node.process.pid << 3 | 2 for node in self.nodes if node.process]
        return sum(map(time.clock_gettime, clocks))

    def cpu_s_when_idle(self) -> float:
        while True:
            before = self.cpu_s()
            time.sleep(1)
            if self.cpu_s() - before < IDLE_CPU_S:
                return before

    def note_connection(self) -> None:
        self.cpu_s_at_connection = self.cpu_s_at_connection or self.cpu_s()

    def write(self, side: int, batches: list[Records], is_new: bool) -> float:
        op, part = ("put", "fields") if is_new else ("patch", "patch")
        began = self.cpu_s()
        for batch in batches:
            writes = [
                {"collection": "maps", "op": op, "key": key, part: fields}
                for key, fields in batch.items()
            ]
            headers = {"Prefer": "return=minimal"}
            response = self.nodes[side].call("POST", "/v1/batch", {"writes": writes}, headers)
            assert all(result["status"] < 300 for result in response.json()["results"])
        return self.cpu_s_when_idle() - began

    def separate(self) -> None:
        for link in self.links:
            run_in_background(link.cut())
        self.cpu_s_when_idle()

    def merge(self) -> tuple[float, int]:
        """Counts from the first connection on, so without the pause before a node dials again."""
        self.cpu_s_at_connection = None
        for link in self.links:
            link.forwarded_bytes = 0
            link.is_cut = False
        retry("a connection", lambda: self.cpu_s_at_connection)
        converge(self.nodes[1], 2)
        cpu_s = self.cpu_s_when_idle() - (self.cpu_s_at_connection or 0)
        return cpu_s, sum(link.forwarded_bytes for link in self.links)

    def read(self, side: int) -> tuple[float, Records]:
        began = self.cpu_s()
        responses = []
        query: str | None = ""
        while query is not None:
            responses.append(self.nodes[side].call("GET", f"/v1/maps?limit=1000{query}").json())
            query = responses[-1]["next"] and f"&cursor={responses[-1]['next']}"
        items = (item for response in responses for item in response["items"])
        return self.cpu_s() - began, {item["key"]: item["fields"] for item in items}

    def stop(self) -> float:
        self.separate()
        began = self.cpu_s() + sum(os.times()[2:4])
        for node in self.nodes:
            node.stop()
        return sum(os.times()[2:4]) - began
