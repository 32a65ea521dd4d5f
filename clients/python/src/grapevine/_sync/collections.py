# Generated from _async by generate_sync.py. Do not edit.
"""The operations on each kind of data."""

import json
from collections.abc import Iterator
from typing import TypedDict, Unpack

from .feed import Feed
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
    def list(self, prefix: str | None = None) -> Iterator[Json]:
        """Lists the items whose keys begin with `prefix`. Fetches each page when it is needed."""
        return self._transport.items(path(self._name), prefix=prefix)

    def keys(self, prefix: str | None = None) -> Iterator[str]:
        return (item["key"] for item in self.list(prefix))


class ExpiryMixin(Collection):
    def expire(self, key: str, ttl: int | str) -> None:
        """Changes only the lifetime. Fails with the kind `not-found` if the item is missing."""
        url = path(self._name, key)
        self._transport.send("PATCH", url, params={"ttl": ttl}, headers=MINIMAL)


class ConflictsMixin(Collection):
    def conflicts(self, key: str | None = None, *, prefix: str | None = None) -> Iterator[Json]:
        """Lists the conflicts of one item, or else of all whose keys begin with `prefix`."""
        if key is None:
            return self._transport.items(path("conflicts"), collection=self._name, prefix=prefix)
        return self._transport.items(path(self._name, key, "conflicts"))

    def choose(self, key: str, conflict_id: str) -> Json:
        """Makes the value of a conflict the visible one, and returns the item."""
        url = path(self._name, key, "conflicts", conflict_id, "choose")
        return self._transport.json("POST", url, repeatable=False)

    def dismiss(self, key: str, conflict_id: str) -> Json:
        """Keeps the visible value, and returns the item."""
        url = path(self._name, key, "conflicts", conflict_id, "dismiss")
        return self._transport.json("POST", url, repeatable=False)


class Contacts(ConflictsMixin):
    _name = "contacts"

    def create(self, contact: Json) -> Json:
        """Returns the contact with its new `id`."""
        return self._transport.post_once(path("contacts"), json=contact)

    def get(self, id: str) -> Json | None:
        response = self._transport.if_found("GET", path("contacts", id))
        return response.json() if response else None

    def put(self, id: str, contact: Json) -> Json:
        return self._transport.json("PUT", path("contacts", id), json=contact)

    def patch(self, id: str, fields: Json) -> Json:
        """Changes some fields. A list replaces the whole list."""
        return self._transport.json("PATCH", path("contacts", id), json=fields)

    def delete(self, id: str) -> None:
        self._transport.send("DELETE", path("contacts", id))

    def list(self, search: str | None = None, *, group: str | None = None) -> Iterator[Json]:
        return self._transport.items(path("contacts"), q=search, group=group)


class Counters(ListMixin, ExpiryMixin):
    _name = "counters"

    def get(self, name: str) -> int:
        counter = self._transport.json("GET", path("counters", name))
        return int(counter["value"])

    def increment(
        self,
        name: str,
        by: int = 1,
        *,
        idempotency_key: str | None = None,
        **lifetime: Unpack[Lifetime],
    ) -> int:
        """Adds `by`, which may be negative, and returns the value on the responding node."""
        url = path("counters", name, "increment")
        counter = self._transport.post_once(url, idempotency_key, json={"by": by}, params=lifetime)
        return int(counter["value"])

    def delete(self, name: str) -> None:
        self._transport.send("DELETE", path("counters", name), repeatable=False)


class KeyValues(ListMixin, ExpiryMixin):
    _name = "kv"

    def get(self, key: str) -> bytes | None:
        response = self._transport.if_found("GET", path("kv", key))
        return response.content if response else None

    def put(self, key: str, value: str | bytes, **lifetime: Unpack[Lifetime]) -> None:
        if not isinstance(value, str | bytes):
            raise TypeError("the value must be str or bytes; store a dict in `maps`")
        kind = "text/plain; charset=utf-8" if isinstance(value, str) else "application/octet-stream"
        url = path("kv", key)
        headers = {"Content-Type": kind}
        self._transport.send("PUT", url, content=value, headers=headers, params=lifetime)

    def delete(self, key: str) -> None:
        self._transport.send("DELETE", path("kv", key))

    def list(self, prefix: str | None = None, *, values: bool = False) -> Iterator[Json]:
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
    ) -> Iterator[Json]:
        """Lists the maps that match `where`, such as `{"status": "open", "floor": {"gte": 2}}`.

        `invalid` selects those that break a schema. `order` is an indexed field.
        """
        params = _selection(prefix, where, invalid)
        params |= {"order": order, "descending": "true" if descending else None}
        return self._transport.items(path("maps"), **params)

    def count(
        self, prefix: str | None = None, *, where: Json | None = None, invalid: bool = False
    ) -> int:
        """Returns the number of maps that `list` would return."""
        params = _selection(prefix, where, invalid) | {"count": "true"}
        total = 0
        while True:
            page = self._transport.json("GET", path("maps"), params=params)
            total += int(page["count"])
            if page["next"] is None:
                return total
            params["cursor"] = page["next"]

    def get(self, key: str) -> Json | None:
        response = self._transport.if_found("GET", path("maps", key))
        return response.json() if response else None

    def put(self, key: str, fields: Json, **lifetime: Unpack[Lifetime]) -> None:
        url = path("maps", key)
        self._transport.send("PUT", url, json=fields, params=lifetime, headers=MINIMAL)

    def patch(self, key: str, fields: Json, **lifetime: Unpack[Lifetime]) -> None:
        """Changes some fields. `None` deletes a field."""
        url = path("maps", key)
        self._transport.send("PATCH", url, json=fields, params=lifetime, headers=MINIMAL)

    def delete(self, key: str) -> None:
        self._transport.send("DELETE", path("maps", key))


class Sets(ListMixin, ExpiryMixin):
    _name = "sets"

    def add(self, key: str, *members: str, **lifetime: Unpack[Lifetime]) -> None:
        self._transport.send("PATCH", path("sets", key), json={"add": members}, params=lifetime)

    def remove(self, key: str, *members: str, **lifetime: Unpack[Lifetime]) -> None:
        """Is never repeated, because another client may add the members again meanwhile."""
        url = path("sets", key)
        body = {"remove": members}
        self._transport.send("PATCH", url, json=body, params=lifetime, repeatable=False)

    def put(self, key: str, *members: str, **lifetime: Unpack[Lifetime]) -> None:
        """Replaces all members. Like `remove`, it is never repeated."""
        url = path("sets", key)
        body = {"members": members}
        self._transport.send("PUT", url, json=body, params=lifetime, repeatable=False)

    def delete(self, key: str) -> None:
        self._transport.send("DELETE", path("sets", key), repeatable=False)

    def contains(self, key: str, member: str) -> bool:
        return self._transport.if_found("GET", path("sets", key, "members", member)) is not None

    def members(self, key: str) -> Iterator[str | Json]:
        """A member that is not text has the form `{"$base64": ...}`."""
        return self._transport.items(path("sets", key, "members"))


class Topics(ListMixin):
    _name = "topics"

    def post(self, topic: str, *, author: str, body: str) -> Json:
        message = {"author": author, "body": body}
        return self._transport.post_once(path("topics", topic, "messages"), json=message)

    def messages(self, topic: str) -> Iterator[Json]:
        return self._transport.items(path("topics", topic, "messages"))

    def delete(self, topic: str) -> None:
        """Deletes the settings and all messages that the node has. It is never repeated."""
        self._transport.send("DELETE", path("topics", topic), repeatable=False)

    def follow(self, topic: str, *, since: str | None = None) -> Feed:
        """Follows the messages from now on, or since a position or a time (RFC 3339)."""
        return Feed._open(self._transport, path("topics", topic, "stream"), since=since)
