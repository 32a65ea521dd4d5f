"""The operations on each kind of data."""

import json
from collections.abc import AsyncIterator
from typing import TypedDict, Unpack

from .feed import AsyncFeed
from .transport import MINIMAL, Json, Transport, path


class Lifetime(TypedDict, total=False):
    """Options of a write: whole seconds, or a text such as `500ms` or `7d`.

    `ttl` sets the lifetime, and `ttl="none"` removes it. `initial_ttl` sets it only if the write
    creates the item. Without them, `put` removes the lifetime, and other writes keep it.
    """

    ttl: int | str | None
    initial_ttl: int | str | None


class Collection:
    _name: str

    def __init__(self, transport: Transport) -> None:
        self._transport = transport


class ListMixin(Collection):
    def list(self, prefix: str | None = None) -> AsyncIterator[Json]:
        """Lists the items whose keys begin with `prefix`. Fetches each page when it is needed."""
        return self._transport.items(path(self._name), prefix=prefix)

    def keys(self, prefix: str | None = None) -> AsyncIterator[str]:
        return (item["key"] async for item in self.list(prefix))


class ExpiryMixin(Collection):
    async def expire(self, key: str, ttl: int | str) -> None:
        """Changes only the lifetime. Fails with the kind `not-found` if the item is missing."""
        url = path(self._name, key)
        await self._transport.send("PATCH", url, params={"ttl": ttl}, headers=MINIMAL)


class ConflictsMixin(Collection):
    def conflicts(
        self, key: str | None = None, *, prefix: str | None = None
    ) -> AsyncIterator[Json]:
        """Lists the conflicts of one item, or else of all whose keys begin with `prefix`."""
        if key is None:
            return self._transport.items(path("conflicts"), collection=self._name, prefix=prefix)
        return self._transport.items(path(self._name, key, "conflicts"))

    async def choose(self, key: str, conflict_id: str) -> Json:
        """Makes the value of a conflict the visible one, and returns the item."""
        url = path(self._name, key, "conflicts", conflict_id, "choose")
        return await self._transport.json("POST", url, repeatable=False)

    async def dismiss(self, key: str, conflict_id: str) -> Json:
        """Keeps the visible value, and returns the item."""
        url = path(self._name, key, "conflicts", conflict_id, "dismiss")
        return await self._transport.json("POST", url, repeatable=False)


class Contacts(ConflictsMixin):
    _name = "contacts"

    async def create(self, contact: Json) -> Json:
        """Returns the contact with its new `id`."""
        return await self._transport.post_once(path("contacts"), json=contact)

    async def get(self, id: str) -> Json | None:
        response = await self._transport.if_found("GET", path("contacts", id))
        return response.json() if response else None

    async def put(self, id: str, contact: Json) -> Json:
        return await self._transport.json("PUT", path("contacts", id), json=contact)

    async def patch(self, id: str, fields: Json) -> Json:
        """Changes some fields. A list replaces the whole list."""
        return await self._transport.json("PATCH", path("contacts", id), json=fields)

    async def delete(self, id: str) -> None:
        await self._transport.send("DELETE", path("contacts", id))

    def list(self, search: str | None = None, *, group: str | None = None) -> AsyncIterator[Json]:
        return self._transport.items(path("contacts"), q=search, group=group)


class Counters(ListMixin, ExpiryMixin):
    _name = "counters"

    async def get(self, name: str) -> int:
        counter = await self._transport.json("GET", path("counters", name))
        return int(counter["value"])

    async def increment(
        self,
        name: str,
        by: int = 1,
        *,
        idempotency_key: str | None = None,
        **lifetime: Unpack[Lifetime],
    ) -> int:
        """Adds `by`, which may be negative, and returns the value on the responding node."""
        url = path("counters", name, "increment")
        counter = await self._transport.post_once(
            url, idempotency_key, json={"by": by}, params=lifetime
        )
        return int(counter["value"])

    async def delete(self, name: str) -> None:
        await self._transport.send("DELETE", path("counters", name), repeatable=False)


class KeyValues(ListMixin, ExpiryMixin):
    _name = "kv"

    async def get(self, key: str) -> bytes | None:
        response = await self._transport.if_found("GET", path("kv", key))
        return response.content if response else None

    async def put(self, key: str, value: str | bytes, **lifetime: Unpack[Lifetime]) -> None:
        if not isinstance(value, str | bytes):
            raise TypeError("the value must be str or bytes; store a dict in `maps`")
        kind = "text/plain; charset=utf-8" if isinstance(value, str) else "application/octet-stream"
        url = path("kv", key)
        headers = {"Content-Type": kind}
        await self._transport.send("PUT", url, content=value, headers=headers, params=lifetime)

    async def delete(self, key: str) -> None:
        await self._transport.send("DELETE", path("kv", key))

    def list(self, prefix: str | None = None, *, values: bool = False) -> AsyncIterator[Json]:
        """With `values`, each item has its value in `text` or `base64`."""
        return self._transport.items(path("kv"), prefix=prefix, values="true" if values else None)


def _selection(prefix: str | None, where: Json | None, invalid: bool) -> dict[str, str | None]:
    return {
        "prefix": prefix,
        "where": json.dumps(where) if where else None,
        "invalid": "true" if invalid else None,
    }


class Maps(ListMixin, ExpiryMixin, ConflictsMixin):
    _name = "maps"

    def list(
        self,
        prefix: str | None = None,
        *,
        where: Json | None = None,
        invalid: bool = False,
        order: str | None = None,
        descending: bool = False,
    ) -> AsyncIterator[Json]:
        """Lists the maps that match `where`, such as `{"status": "open", "floor": {"gte": 2}}`.

        `invalid` selects those that break a schema. `order` is an indexed field.
        """
        params = _selection(prefix, where, invalid)
        params |= {"order": order, "descending": "true" if descending else None}
        return self._transport.items(path("maps"), **params)

    async def count(
        self, prefix: str | None = None, *, where: Json | None = None, invalid: bool = False
    ) -> int:
        """Returns the number of maps that `list` would return."""
        params = _selection(prefix, where, invalid) | {"count": "true"}
        total = 0
        while True:
            page = await self._transport.json("GET", path("maps"), params=params)
            total += int(page["count"])
            if page["next"] is None:
                return total
            params["cursor"] = page["next"]

    async def get(self, key: str) -> Json | None:
        response = await self._transport.if_found("GET", path("maps", key))
        return response.json() if response else None

    async def put(self, key: str, fields: Json, **lifetime: Unpack[Lifetime]) -> None:
        url = path("maps", key)
        await self._transport.send("PUT", url, json=fields, params=lifetime, headers=MINIMAL)

    async def patch(self, key: str, fields: Json, **lifetime: Unpack[Lifetime]) -> None:
        """Changes some fields. `None` deletes a field."""
        url = path("maps", key)
        await self._transport.send("PATCH", url, json=fields, params=lifetime, headers=MINIMAL)

    async def delete(self, key: str) -> None:
        await self._transport.send("DELETE", path("maps", key))


class Sets(ListMixin, ExpiryMixin):
    _name = "sets"

    async def add(self, key: str, *members: str, **lifetime: Unpack[Lifetime]) -> None:
        await self._transport.send(
            "PATCH", path("sets", key), json={"add": members}, params=lifetime
        )

    async def remove(self, key: str, *members: str, **lifetime: Unpack[Lifetime]) -> None:
        """Is never repeated, because another client may add the members again meanwhile."""
        url = path("sets", key)
        body = {"remove": members}
        await self._transport.send("PATCH", url, json=body, params=lifetime, repeatable=False)

    async def put(self, key: str, *members: str, **lifetime: Unpack[Lifetime]) -> None:
        """Replaces all members. Like `remove`, it is never repeated."""
        url = path("sets", key)
        body = {"members": members}
        await self._transport.send("PUT", url, json=body, params=lifetime, repeatable=False)

    async def delete(self, key: str) -> None:
        await self._transport.send("DELETE", path("sets", key), repeatable=False)

    async def contains(self, key: str, member: str) -> bool:
        return (
            await self._transport.if_found("GET", path("sets", key, "members", member)) is not None
        )

    def members(self, key: str) -> AsyncIterator[str | Json]:
        """A member that is not text has the form `{"$base64": ...}`."""
        return self._transport.items(path("sets", key, "members"))


class Topics(ListMixin):
    _name = "topics"

    async def post(self, topic: str, *, author: str, body: str) -> Json:
        message = {"author": author, "body": body}
        return await self._transport.post_once(path("topics", topic, "messages"), json=message)

    def messages(self, topic: str) -> AsyncIterator[Json]:
        return self._transport.items(path("topics", topic, "messages"))

    async def delete(self, topic: str) -> None:
        """Deletes the settings and all messages that the node has. It is never repeated."""
        await self._transport.send("DELETE", path("topics", topic), repeatable=False)

    async def follow(self, topic: str, *, since: str | None = None) -> AsyncFeed:
        """Follows the messages from now on, or since a position or a time (RFC 3339)."""
        return await AsyncFeed._open(self._transport, path("topics", topic, "stream"), since=since)
