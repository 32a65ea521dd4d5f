# Generated from _async by generate_sync.py. Do not edit.
"""Server-sent events that continue on another node."""

import json
import os
from collections.abc import Iterator
from contextlib import AbstractContextManager, closing, suppress
from dataclasses import replace

import httpx

from .._error import GrapevineError
from .runtime import Reader, Workers, sleep
from .transport import Json, Transport

# A node sends a heartbeat every 15 seconds.
_IDLE_TIMEOUT_S = 45
_RECONNECT_PAUSE_S = 0.1


class Feed(Iterator[Json], AbstractContextManager["Feed"]):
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
    def _open(cls, transport: Transport, url: str, **params: str | None) -> "Feed":
        feed = cls(transport, url, **params)
        try:
            # A new stream begins with its position, which another node needs to continue.
            feed._connect()
            if not feed.position:
                feed._read_event()
            if not feed.position:
                raise GrapevineError("the stream ended before it began; open it again")
        except BaseException:
            feed.close()
            raise
        return feed

    def __next__(self) -> Json:
        while not self._is_closed:
            if self._pid != os.getpid():
                self._connect()
            event = self._read_event()
            if event is None:
                sleep(_RECONNECT_PAUSE_S)
            elif event.get("data") and event.get("event") != "overflow":
                return dict(json.loads(event["data"]))
        raise StopIteration

    def close(self) -> None:
        self._is_closed = True
        self._transport.close()

    def __exit__(self, *_: object) -> None:
        self.close()

    def _read_event(self) -> dict[str, str] | None:
        if event := self._events.read():
            self.position = event.get("id", self.position)
        else:
            self._pid = None
        return event

    def _connect(self) -> None:
        response = self._transport.send(
            "GET",
            self._url,
            stream=True,
            params={**self._params, "since": self.position},
            headers={"Accept": "text/event-stream, application/problem+json"},
            timeout=httpx.Timeout(self._transport.http.timeout.connect, read=_IDLE_TIMEOUT_S),
        )
        self._events = Reader(_parse(response), self._transport.workers)
        self._pid = os.getpid()


def _parse(response: httpx.Response) -> Iterator[dict[str, str]]:
    rest = ""
    with closing(response):
        with suppress(httpx.RequestError):
            # `iter_lines` would also split at Unicode line separators inside of values.
            for text in response.iter_text():
                *events, rest = (rest + text).split("\n\n")
                for event in events:
                    lines = (line.partition(":") for line in event.split("\n"))
                    fields = {name: value.removeprefix(" ") for name, _, value in lines if name}
                    if fields:
                        yield fields
