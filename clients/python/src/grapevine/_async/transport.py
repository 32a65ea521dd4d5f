"""Sends requests: failover, retries and session tokens."""

import os
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote
from uuid import uuid4

import httpx

from .._error import GrapevineError, from_response
from .runtime import Sessions, Workers, shield, sleep

Json = dict[str, Any]

# With these headers, a write does not return its whole map.
MINIMAL = {"Prefer": "return=minimal"}

_CLOSE_TIMEOUT_S = 5
# The pause before each round over all nodes.
_ROUND_PAUSES_S = (0, 0.2, 1)
# The limit for all pauses of a request while a node responds with 429.
_MAX_THROTTLE_S = 60
# The maximum that a node allows. It also ends a page of large items at 8 MiB.
MAX_PAGE_ITEMS = 1000
# The lease and the write concern of a client do not apply to these paths.
_SYSTEM_PATHS = ("/v1/admin", "/v1/bundle", "/v1/cluster", "/v1/leases", "/v1/tickets", "/v1/token")
_NOT_SENT = (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout)


def path(*segments: str) -> str:
    if not all(segments):
        raise ValueError("a key or name must not be empty")
    # httpx would resolve the keys "." and ".." like directories.
    return "/v1/" + "/".join(quote(part, safe="").replace(".", "%2E") for part in segments)


@dataclass
class Transport:
    new_http: Callable[[], httpx.AsyncClient]
    nodes: list[str]
    write_concern: int | str | None = None
    preferred: int = 0
    sessions: Sessions = field(default_factory=Sessions)
    write_headers: Callable[[], dict[str, str]] = dict
    workers: Workers = field(default_factory=Workers)
    http_by_pid: dict[int, httpx.AsyncClient] = field(default_factory=dict)

    @property
    def http(self) -> httpx.AsyncClient:
        """The connections of this process. A child must not use its parent's sockets or locks."""
        pid = os.getpid()
        return self.http_by_pid.get(pid) or self.http_by_pid.setdefault(pid, self.new_http())

    async def aclose(self) -> None:
        with shield(_CLOSE_TIMEOUT_S):
            await self.workers.cancel()
            await self.http.aclose()

    async def send(
        self, method: str, url: str, *, repeatable: bool = True, **options: Any
    ) -> httpx.Response:
        """Tries the nodes in turn. Repeats a write that may have happened only if `repeatable`."""
        in_doubt = False
        errors = []
        first = self.preferred
        for pause in _ROUND_PAUSES_S:
            await sleep(pause)
            for index in range(first, first + len(self.nodes)):
                try:
                    return await self._send_throttled(index, method, url, **options)
                except GrapevineError as error:
                    in_doubt |= method != "GET" and error.may_have_happened
                    error.may_have_happened = in_doubt
                    is_final = not error.is_retryable or error.is_throttled
                    if is_final or (in_doubt and not repeatable):
                        raise
                    errors.append(error)
        # A node's response explains more than a failed connection.
        last = max(reversed(errors), key=lambda error: error.kind != "unreachable")
        last.may_have_happened = in_doubt
        raise last

    async def _send_throttled(
        self, index: int, method: str, url: str, **options: Any
    ) -> httpx.Response:
        """After a 429, waits and asks the same node again. Such a request has stored nothing."""
        budget_s = _MAX_THROTTLE_S
        while True:
            try:
                return await self.send_to(index, method, url, **options)
            except GrapevineError as error:
                if not error.is_throttled or not budget_s:
                    raise
                pause_s = min(max(error.retry_after_s, 1), budget_s)
            budget_s -= pause_s
            await sleep(pause_s)

    async def send_to(
        self, index: int, method: str, url: str, *, stream: bool = False, **options: Any
    ) -> httpx.Response:
        """Makes one attempt. `options` are those of httpx, but `json` may be a function."""
        if callable(options.get("json")):
            options["json"] = options["json"]()
        index %= len(self.nodes)
        node, session = self.nodes[index], self.sessions.current
        query = options.pop("params", {})
        params = {key: value for key, value in query.items() if value is not None}
        request = self.http.build_request(method, node + url, params=params or None, **options)
        if method != "GET" and not url.startswith(_SYSTEM_PATHS):
            request.headers.update(self.write_headers())
            if self.write_concern is not None:
                request.headers.setdefault("Grapevine-Write-Concern", str(self.write_concern))
        if session.token:
            request.headers["Grapevine-Token"] = session.token
        try:
            response = await self.http.send(request, stream=stream)
            # A write that too few replicas confirmed has a token too.
            session.token = response.headers.get("Grapevine-Token", session.token)
            if response.is_success:
                self.preferred = index
                return response
            await response.aread()
            error = from_response(response)
        except httpx.RequestError as cause:
            error = GrapevineError(f"{node} did not respond: {cause}")
            error.may_have_happened = not isinstance(cause, _NOT_SENT)
        if error.is_retryable and not error.is_throttled and self.preferred == index:
            self.preferred = (index + 1) % len(self.nodes)
        raise error

    async def json(self, method: str, url: str, **options: Any) -> Json:
        return dict((await self.send(method, url, **options)).json())

    async def post_once(self, url: str, key: str | None = None, **options: Any) -> Json:
        headers = {"Idempotency-Key": key or f"retry-{uuid4()}"}
        return await self.json("POST", url, headers=headers, **options)

    async def if_found(self, method: str, url: str, **options: Any) -> httpx.Response | None:
        try:
            return await self.send(method, url, **options)
        except GrapevineError as error:
            if error.kind != "not-found":
                raise
            return None

    async def items(self, url: str, **params: str | None) -> AsyncIterator[Any]:
        """The first page has the node's small default size, for a caller who stops early."""
        while True:
            page = await self.json("GET", url, params=params)
            for item in page["items"]:
                yield item
            if page["next"] is None:
                return
            params |= {"cursor": page["next"], "limit": str(MAX_PAGE_ITEMS)}
