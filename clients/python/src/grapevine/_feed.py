"""Server-sent events that continue on another node."""

import json
import os
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, closing, suppress
from dataclasses import replace

import httpx

from ._error import GrapevineError
from ._transport import Json, Transport

# A node sends a heartbeat every 15 seconds.
_IDLE_TIMEOUT_S = 45
_RECONNECT_PAUSE_S = 0.1


class Feed(Iterator[Json], AbstractContextManager["Feed"]):
    """Events, for one thread. To continue later, store `position` and pass it as `since`."""

    def __init__(self, transport: Transport, url: str, **params: str | None) -> None:
        # Dropping a stream locks its pool. After a fork, a shared pool could be locked for ever.
        self._transport = replace(transport, http_by_pid={})
        self._url, self._params = url, params
        self.position = params.get("since")
        self._is_closed = False
        self._connect()
        # A new stream begins with its position, which another node needs to continue.
        self.position = self.position or next(self._events, {}).get("id")
        if not self.position:
            self.close()
            raise GrapevineError("the stream ended before it began; open it again")

    def __next__(self) -> Json:
        while not self._is_closed:
            if self._pid != os.getpid():
                self._connect()
            for event in self._events:
                self.position = event.get("id", self.position)
                if event.get("data") and event.get("event") != "overflow":
                    return dict(json.loads(event["data"]))
            time.sleep(_RECONNECT_PAUSE_S)
            self._connect()
        raise StopIteration

    def close(self) -> None:
        self._is_closed = True
        self._transport.http.close()

    def __exit__(self, *_: object) -> None:
        self.close()

    def _connect(self) -> None:
        response = self._transport.send(
            "GET",
            self._url,
            stream=True,
            params={**self._params, "since": self.position},
            headers={"Accept": "text/event-stream, application/problem+json"},
            timeout=httpx.Timeout(self._transport.http.timeout.connect, read=_IDLE_TIMEOUT_S),
        )
        self._events = _parse(response)
        self._pid = os.getpid()


def _parse(response: httpx.Response) -> Iterator[dict[str, str]]:
    rest = ""
    with closing(response), suppress(httpx.RequestError):
        # `iter_lines` would also split at Unicode line separators inside of values.
        for text in response.iter_text():
            *events, rest = (rest + text).split("\n\n")
            for event in events:
                lines = (line.partition(":") for line in event.split("\n"))
                if fields := {name: value.removeprefix(" ") for name, _, value in lines if name}:
                    yield fields
