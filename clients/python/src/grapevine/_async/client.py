"""The entry point of the package."""

import json
import os
import socket
import ssl
from collections.abc import AsyncIterator, Iterable
from contextlib import AbstractAsyncContextManager
from functools import partial
from ipaddress import ip_address
from typing import Any

import httpx

from .._batch import Edit, Write, accepts_idempotency_key, is_idempotent, now_ms
from .._error import GrapevineError, check_batch, check_merge
from .collections import Contacts, Counters, KeyValues, Maps, Sets, Topics
from .feed import AsyncFeed
from .files import Files
from .lease import AsyncLease, hold
from .transport import MAX_PAGE_ITEMS, MINIMAL, Json, Transport


def _change_params(
    collection: str | None, prefix: str | None, where: Json | None, since: str | None
) -> dict[str, str | None]:
    return {
        "collection": collection or (None if where is None else "maps"),
        "prefix": prefix,
        "where": None if where is None else json.dumps(where),
        "since": since,
    }


def _is_private(url: str) -> bool:
    """Returns true if nobody on the network can read a request to `url`."""
    parsed = httpx.URL(url)
    try:
        address = ip_address(parsed.host)
    except ValueError:
        return parsed.scheme == "https" or parsed.host == "localhost"
    return parsed.scheme == "https" or address.is_loopback or address.is_unspecified


def _tls_context(urls: list[str], ca: str | None) -> ssl.SSLContext:
    """Loads certificates only if a node needs them, because that is slow."""
    if ca is None and all(url.startswith("http://") for url in urls):
        # This context verifies each server too, and trusts none.
        return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    return ssl.create_default_context(cafile=ca)


class AsyncClient(AbstractAsyncContextManager["AsyncClient"]):
    """A client for `nodes` such as `localhost:7801` or `https://ship.example/gv`.

    `token` is the access token, and `ca` a PEM file with the certificates to trust. `timeout` is
    how long a node may be silent, in seconds. `write_concern` is the number of replicas that must
    store each write, or `majority` or `all`. Only with `allow_plaintext` does the token go to
    another machine over `http://`.
    """

    def __init__(
        self,
        *nodes: str,
        token: str | None = None,
        ca: str | None = None,
        timeout: float = 10,
        write_concern: int | str | None = None,
        allow_plaintext: bool = False,
    ) -> None:
        if not nodes:
            raise ValueError('name at least one node, such as AsyncClient("localhost:7801")')
        # The message omits the address, because it has a password.
        if any("@" in node for node in nodes):
            raise ValueError("the address of a node cannot have a user or password: use token")
        urls = [(node if "://" in node else f"http://{node}").rstrip("/") for node in nodes]
        if token and not allow_plaintext and not all(map(_is_private, urls)):
            raise ValueError(
                "anyone on the network path could read the token: use https://, or allow_plaintext"
            )
        new_http = partial(
            httpx.AsyncClient,
            headers={"Authorization": f"Bearer {token.strip()}"} if token else None,
            timeout=timeout,
            verify=_tls_context(urls, ca),
            # With a limit, slow requests could block the renewal of a lease.
            limits=httpx.Limits(max_connections=None),
            trust_env=False,
        )
        self._transport = Transport(new_http, urls, write_concern)
        self.contacts = Contacts(self._transport)
        self.counters = Counters(self._transport)
        self.files = Files(self._transport)
        self.kv = KeyValues(self._transport)
        self.maps = Maps(self._transport)
        self.sets = Sets(self._transport)
        self.topics = Topics(self._transport)

    @property
    def session(self) -> str | None:
        """The session token of this thread or task. Set it to `None` to begin a new session."""
        return self._transport.sessions.current.token

    @session.setter
    def session(self, token: str | None) -> None:
        self._transport.sessions.current.token = token

    async def batch(self, writes: Iterable[Write], *, minimal: bool = False) -> list[Json]:
        """Sends up to 1,000 writes in one request, and returns their results in the same order.

        It is not a transaction: if a write fails, the others happen, and it raises `BatchError`.
        With `minimal`, the puts and patches of maps return no fields, which is faster.
        """
        writes = list(writes)
        if not writes:
            return []
        body = {"writes": writes}
        if all(map(accepts_idempotency_key, writes)):
            try:
                response = await self._transport.post_once("/v1/batch", json=body)
                return check_batch(response["results"])
            except GrapevineError as error:
                # The key has a partition of its own, whose loss must not stop the writes.
                if error.kind != "no-replica" or error.may_have_happened:
                    raise
        repeatable = all(map(is_idempotent, writes))
        response = await self._transport.json(
            "POST",
            "/v1/batch",
            json=body,
            repeatable=repeatable,
            headers=MINIMAL if minimal else None,
        )
        return check_batch(response["results"])

    async def merge(self, edits: Iterable[Edit]) -> list[Json]:
        """Sends up to 1,000 offline edits, such as those of `edit_group`. Returns their results.

        If a node refuses one, it raises `BatchError`. After any other error, send the same edits
        again: each takes effect once.
        """
        edits = list(edits)
        # Each attempt reads the clock, because a node would take an old time for a slow clock.
        response = await self._transport.json(
            "POST", "/v1/merge", json=lambda: {"now": now_ms(), "edits": edits}
        )
        return check_merge(response["results"])

    async def changes(
        self,
        collection: str | None = None,
        *,
        prefix: str | None = None,
        where: Json | None = None,
        since: str | None = None,
    ) -> AsyncIterator[Json]:
        """Yields the pages of the changes after the position `since`, or of all items.

        Store the `items` of each page together with its `token`, which is the next `since`. After
        an error of the kind `gone`, begin again without it.
        """
        params = _change_params(collection, prefix, where, since)
        while True:
            page = await self._transport.json("GET", "/v1/changes", params=params)
            params |= {"since": page["next"], "limit": str(MAX_PAGE_ITEMS)}
            yield page
            if params["since"] is None:
                return

    async def watch(
        self,
        collection: str | None = None,
        *,
        prefix: str | None = None,
        where: Json | None = None,
        since: str | None = None,
    ) -> AsyncFeed:
        """Follows the changes from now on. Each has `collection`, `key` and `deleted`.

        With `where`, it follows the maps that match. A map that stops matching has `left`.
        """
        params = _change_params(collection, prefix, where, since)
        return await AsyncFeed._open(self._transport, "/v1/watch", **params)

    def lease(
        self, name: str, *, holder: str | None = None, ttl: int = 15, wait: bool = True
    ) -> AbstractAsyncContextManager[AsyncLease]:
        """Holds a lease during a `with` block. Without `wait`, fails if it is not free."""
        holder = holder or f"{socket.gethostname()}:{os.getpid()}"
        return hold(self._transport, name, holder, ttl, wait)

    async def request(self, method: str, path: str, **options: Any) -> httpx.Response:
        """Sends any request, with the options of httpx. Repeats no write that may have happened."""
        return await self._transport.send(method.upper(), path, repeatable=False, **options)

    async def aclose(self) -> None:
        await self._transport.aclose()

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()
