"""Server-sent events that continue on another node."""

import json
import os
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, aclosing, suppress
from dataclasses import replace

import httpx

from .._error import GrapevineError
from .runtime import Reader, Workers, sleep
from .transport import Json, Transport

# A node sends a heartbeat every 15 seconds.
_IDLE_TIMEOUT_S = 45
_RECONNECT_PAUSE_S = 0.1


class AsyncFeed(AsyncIterator[Json], AbstractAsyncContextManager["AsyncFeed"]):
    """Events, for one reader. To continue later, store `position` and pass it as `since`."""

    def __init__(self, transport: Transport, url: str, **params: str | None) -> None:
        # Dropping a stream locks its pool. After a fork, a shared pool could be locked for ever.
        self._transport = replace(transport, http_by_pid={}, workers=Workers())
        self._url, self._params = url, params
        self.position = params.get("since")
        self._is_closed = False
        # The process that can read the stream. It is `None` if there is no stream.
        self._pid: int | None = None

    @classmethod
    async def _open(cls, transport: Transport, url: str, **params: str | None) -> "AsyncFeed":
        feed = cls(transport, url, **params)
        try:
            # A new stream begins with its position, which another node needs to continue.
            await feed._connect()
            if not feed.position:
                await feed._read_event()
            if not feed.position:
                raise GrapevineError("the stream ended before it began; open it again")
        except BaseException:
            await feed.aclose()
            raise
        return feed

    async def __anext__(self) -> Json:
        while not self._is_closed:
            if self._pid != os.getpid():
                await self._connect()
            event = await self._read_event()
            if event is None:
                await sleep(_RECONNECT_PAUSE_S)
            elif event.get("data") and event.get("event") != "overflow":
                return dict(json.loads(event["data"]))
        raise StopAsyncIteration

    async def aclose(self) -> None:
        self._is_closed = True
        await self._transport.aclose()

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def _read_event(self) -> dict[str, str] | None:
        if event := await self._events.read():
            self.position = event.get("id", self.position)
        else:
            self._pid = None
        return event

    async def _connect(self) -> None:
        response = await self._transport.send(
            "GET",
            self._url,
            stream=True,
            params={**self._params, "since": self.position},
            headers={"Accept": "text/event-stream, application/problem+json"},
            timeout=httpx.Timeout(self._transport.http.timeout.connect, read=_IDLE_TIMEOUT_S),
        )
        self._events = Reader(_parse(response), self._transport.workers)
        self._pid = os.getpid()


async def _parse(response: httpx.Response) -> AsyncIterator[dict[str, str]]:
    rest = ""
    async with aclosing(response):
        with suppress(httpx.RequestError):
            # `iter_lines` would also split at Unicode line separators inside of values.
            async for text in response.aiter_text():
                *events, rest = (rest + text).split("\n\n")
                for event in events:
                    lines = (line.partition(":") for line in event.split("\n"))
                    fields = {name: value.removeprefix(" ") for name, _, value in lines if name}
                    if fields:
                        yield fields
