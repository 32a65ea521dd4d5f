"""The writes of a batch, and when it is safe to send them again."""

from typing import Any, Literal, Required, TypedDict


class Write(TypedDict, total=False):
    """One write of a batch. `docs/guides/api.md` lists the fields that each `op` takes."""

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
