"""Proxies that delay traffic. Not every kernel has `netem`, and proxies need no root.

They limit no bandwidth. All of them share one background thread, and run until the process ends.
"""

import asyncio
import socket
import threading
from collections import deque
from collections.abc import Coroutine
from contextlib import suppress
from functools import cache
from typing import Any

from .nodes import host_and_port

CHUNK_BYTES = 1 << 20


class Proxy:
    """Listens on `address`, and forwards TCP connections with `delay_s` in each direction.

    The delay can change at any time. Connections wait until `forward_to` names the target, so a
    node can advertise its proxy before its own port is known.
    """

    def __init__(self, delay_s: float = 0, host: str = "127.0.0.1") -> None:
        self.delay_s = delay_s
        self.forwarded_bytes = 0
        self.listener = socket.create_server((host, 0))
        # Accepted sockets inherit this. asyncio sets it only on sockets that it has created.
        self.listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.address = f"{host}:{self.listener.getsockname()[1]}"
        # The event loop has only weak references to its tasks.
        self.connections: set[asyncio.Task[None]] = set()

    def forward_to(self, target: str) -> None:
        self.target = host_and_port(target)
        run_in_background(asyncio.start_server(self.accept, sock=self.listener))

    def accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connection = asyncio.create_task(self.connect(reader, writer))
        self.connections.add(connection)
        connection.add_done_callback(self.connections.discard)

    async def connect(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            target_reader, target_writer = await asyncio.open_connection(*self.target)
        except OSError:
            writer.close()
        else:
            await asyncio.gather(self.copy(reader, target_writer), self.copy(target_reader, writer))

    async def copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        # Each timer sends the oldest chunk, so the order holds even if the delay gets shorter.
        # An empty chunk ends the connection.
        chunks: deque[bytes] = deque()

        def send_oldest() -> None:
            if not (chunk := chunks.popleft()):
                writer.close()
            elif not writer.is_closing():
                writer.write(chunk)

        def send_later(chunk: bytes) -> None:
            self.forwarded_bytes += len(chunk)
            chunks.append(chunk)
            background_loop().call_later(self.delay_s, send_oldest)

        with suppress(OSError):
            while chunk := await reader.read(CHUNK_BYTES):
                send_later(chunk)
        send_later(b"")


class DatagramProxy(asyncio.DatagramProtocol):
    """The UDP port of a `Proxy`. `transports` has those of all proxies, by their target."""

    def __init__(
        self, proxy: Proxy, transports: dict[tuple[str, int], asyncio.DatagramTransport]
    ) -> None:
        self.proxy = proxy
        self.transports = transports

    def datagram_received(self, data: bytes, sender: tuple[str, int]) -> None:
        if source := self.transports.get(sender):
            background_loop().call_later(self.proxy.delay_s, source.sendto, data, self.proxy.target)


def forward_datagrams(proxies: list[Proxy]) -> None:
    """Also forwards UDP between the targets of `proxies`.

    A datagram arrives from the proxy of its sender, which is the address that the sender
    advertises. Datagrams of other senders are dropped.
    """
    transports: dict[tuple[str, int], asyncio.DatagramTransport] = {}

    async def listen(proxy: Proxy) -> None:
        transports[proxy.target], _ = await background_loop().create_datagram_endpoint(
            lambda: DatagramProxy(proxy, transports), host_and_port(proxy.address)
        )

    for proxy in proxies:
        run_in_background(listen(proxy))


@cache
def background_loop() -> asyncio.AbstractEventLoop:
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    return loop


def run_in_background(work: Coroutine[Any, Any, object]) -> None:
    """Runs `work` on the thread of the proxies, and waits for its end."""
    asyncio.run_coroutine_threadsafe(work, background_loop()).result()
