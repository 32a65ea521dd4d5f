"""The operations on each kind of data. A `ttl` is a lifetime in seconds."""

from collections.abc import Iterator

from ._feed import Feed
from ._transport import Json, Transport, path


class Collection:
    def __init__(self, transport: Transport) -> None:
        self._transport = transport


class Contacts(Collection):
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
        self._transport.if_found("DELETE", path("contacts", id))

    def list(self, search: str | None = None, *, group: str | None = None) -> Iterator[Json]:
        return self._transport.items(path("contacts"), q=search, group=group)


class Counters(Collection):
    def get(self, name: str) -> int:
        return int(self._transport.json("GET", path("counters", name))["value"])

    def increment(self, name: str, by: int = 1, *, idempotency_key: str | None = None) -> int:
        """Adds `by`, which may be negative, and returns the value on the responding node."""
        url = path("counters", name, "decrement" if by < 0 else "increment")
        return int(self._transport.post_once(url, idempotency_key, json={"by": abs(by)})["value"])

    def delete(self, name: str) -> None:
        self._transport.if_found("DELETE", path("counters", name), repeatable=False)


class KeyValues(Collection):
    def get(self, key: str) -> bytes | None:
        response = self._transport.if_found("GET", path("kv", key))
        return response.content if response else None

    def put(self, key: str, value: str | bytes, *, ttl: int | None = None) -> None:
        if not isinstance(value, str | bytes):
            raise TypeError("the value must be str or bytes; store a dict in `maps`")
        kind = "text/plain; charset=utf-8" if isinstance(value, str) else "application/octet-stream"
        headers, params = {"Content-Type": kind}, {"ttl": ttl}
        self._transport.send("PUT", path("kv", key), content=value, headers=headers, params=params)

    def delete(self, key: str) -> None:
        self._transport.send("DELETE", path("kv", key))

    def keys(self, prefix: str | None = None) -> Iterator[str]:
        return (item["key"] for item in self._transport.items(path("kv"), prefix=prefix))


class Maps(Collection):
    def get(self, key: str) -> Json | None:
        response = self._transport.if_found("GET", path("maps", key))
        return response.json() if response else None

    def put(self, key: str, fields: Json, *, ttl: int | None = None) -> None:
        self._transport.send("PUT", path("maps", key), json=fields, params={"ttl": ttl})

    def patch(self, key: str, fields: Json) -> None:
        """Changes some fields. `None` deletes a field."""
        self._transport.send("PATCH", path("maps", key), json=fields)

    def delete(self, key: str) -> None:
        self._transport.if_found("DELETE", path("maps", key))


class Sets(Collection):
    def add(self, key: str, *members: str) -> None:
        self._transport.send("POST", path("sets", key, "add"), json={"members": members})

    def remove(self, key: str, *members: str) -> None:
        """Is never repeated, because another client may add the members again meanwhile."""
        url = path("sets", key, "remove")
        self._transport.send("POST", url, json={"members": members}, repeatable=False)

    def contains(self, key: str, member: str) -> bool:
        return self._transport.if_found("GET", path("sets", key, "members", member)) is not None

    def members(self, key: str) -> Iterator[str | Json]:
        """A member that is not text has the form `{"$base64": ...}`."""
        return self._transport.items(path("sets", key, "members"))


class Topics(Collection):
    def post(self, topic: str, *, author: str, body: str) -> Json:
        message = {"author": author, "body": body}
        return self._transport.post_once(path("topics", topic, "messages"), json=message)

    def messages(self, topic: str) -> Iterator[Json]:
        return self._transport.items(path("topics", topic, "messages"))

    def follow(self, topic: str, *, since: str | None = None) -> Feed:
        """Follows the messages from now on, or since a position or a time (RFC 3339)."""
        return Feed(self._transport, path("topics", topic, "stream"), since=since)
