"""The writes of batches and offline edits, and when it is safe to send them again."""

import time
from collections.abc import Iterable
from typing import Any, Literal, Required, TypedDict
from uuid import uuid4


class Write(TypedDict, total=False):
    """One write of a batch. `docs/interfaces/http.md` lists the fields that each `op` takes."""

    collection: Required[Literal["contacts", "counters", "kv", "maps", "sets", "topics"]]
    op: Required[Literal["create", "delete", "increment", "patch", "post", "put", "reset"]]
    key: str
    base64: str
    by: int
    contact: dict[str, Any]
    content_type: str
    field: str
    fields: dict[str, Any]
    members: list[str]
    message: dict[str, str]
    patch: dict[str, Any]
    text: str
    ttl: int | str
    initial_ttl: int | str
    if_match: str
    if_none_match: str


class Edit(Write, total=False):
    """An offline edit. `docs/interfaces/http.md` describes the fields beside its write."""

    id: str
    at: int | str
    first_sent: int | str
    version: str | None
    group: str
    creates: list[list[str]]
    base: dict[str, Any]
    follows: str
    not_after: int | str


def edit_group(writes: Iterable[Edit]) -> list[Edit]:
    """Turns writes into edits that a node stores together, or not at all.

    Each edit gets a new id and the current time. Save the edits, for example as JSON, until `merge`
    has returned: the same edits take effect once, but a second call makes new ones.

    If edits can wait for weeks, set their `first_sent` to the current time and save them just
    before the first `merge`. A node then accepts them at any age.
    """
    group = str(uuid4())
    return [{"id": str(uuid4()), "at": now_ms(), "group": group, **write} for write in writes]


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def accepts_idempotency_key(write: Write) -> bool:
    kind = (write["collection"], write["op"])
    return kind in {("contacts", "create"), ("counters", "increment"), ("topics", "post")}


def is_idempotent(write: Write) -> bool:
    if "if_match" in write or "if_none_match" in write:
        return False
    if (write["collection"], write["op"]) == ("sets", "patch"):
        return write.get("patch", {}).keys() == {"add"}
    # Other patches could have a different result after a later `put` of the same batch.
    return write["collection"] in {"contacts", "kv", "maps"} and write["op"] in {"delete", "put"}
