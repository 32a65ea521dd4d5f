"""The driver of the Python client. `interfaces.py` describes it."""

import json
import sys
import uuid
from collections.abc import Callable, Iterable
from pathlib import Path

from grapevine import Client, edit_group

client: Client


def length(items: Iterable[object]) -> int:
    return sum(1 for _ in items)


def hold_lease(name: str) -> None:
    with client.lease(name):
        pass


def get_file(key: str) -> None:
    client.files.get((client.maps.get("album") or {})["photos"][key.rpartition("/")[2]])


OPERATIONS: dict[str, Callable[[str], object]] = {
    "kv.get": lambda key: client.kv.get(key),
    "kv.put": lambda key: client.kv.put(key, "value"),
    "kv.list": lambda prefix: length(client.kv.list(prefix)),
    "counters.increment": lambda key: client.counters.increment(key),
    "maps.get": lambda key: client.maps.get(key),
    "maps.patch": lambda key: client.maps.patch(key, {"n": uuid.uuid4().hex}),
    "maps.list": lambda prefix: length(client.maps.list(prefix)),
    "maps.find": lambda prefix: length(client.maps.list(prefix, where={"status": "open"})),
    "maps.count": lambda prefix: client.maps.count(prefix),
    "sets.add": lambda key: client.sets.add(key, uuid.uuid4().hex),
    "sets.members": lambda key: length(client.sets.members(key)),
    "topics.post": lambda key: client.topics.post(key, author="a", body="hello"),
    "topics.read": lambda key: length(client.topics.messages(key)),
    "contacts.find": lambda text: length(client.contacts.list(text)),
    "files.attach": lambda path: client.files.attach("album", "photos", Path(path).read_bytes()),
    "files.get": get_file,
    "merge": lambda key: client.merge(
        edit_group([{"collection": "counters", "op": "increment", "key": key}])
    ),
    "changes": lambda prefix: sum(
        len(page["items"]) for page in client.changes("maps", prefix=prefix)
    ),
    "lease": hold_lease,
}

for line in sys.stdin:
    name, argument = json.loads(line)
    result = None
    if name == "connect":
        client = Client(argument[0], token=argument[1])
    else:
        result = OPERATIONS[name](argument)
    sys.stdout.write(f"{result if isinstance(result, int) else 0}\n")
    sys.stdout.flush()
