"""The same operations through HTTP, the command line and the three clients.

An operation takes a key, a prefix or a search. A list returns its length. Each client runs in a
*driver*, which reads `[operation, argument]` as lines of JSON, and responds to each with a line.
"""

import json
import os
import subprocess
import sys
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

from tests.system.support.nodes import cpu_s

from .testbed import Row, Testbed

OPEN = {"status": {"eq": "open"}}
PART_BYTES = 256 * 1024


class Driver:
    def __init__(self, command: list[str], **variables: str) -> None:
        self.command, self.env = command, os.environ | variables
        self.process: subprocess.Popen[bytes] | None = None
        self.target: list[str] = []

    def cpu_s(self) -> float:
        return cpu_s(self.process) if self.process else 0

    def stop(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
        self.process, self.target = None, []

    def connect(self, bed: Testbed) -> None:
        if self.target != (target := [f"http://{bed.address}", bed.token]):
            self.call("connect", target)
            self.target = target

    def call(self, operation: str, argument: object = None) -> Any:
        pipe = subprocess.PIPE
        if not self.process:
            self.process = subprocess.Popen(self.command, 0, env=self.env, stdin=pipe, stdout=pipe)
        assert self.process.stdin and self.process.stdout
        try:
            self.process.stdin.write(json.dumps([operation, argument]).encode() + b"\n")
            line = self.process.stdout.read(4_096)
            assert line, f"the driver has ended in {operation}"
        except BaseException:
            self.stop()
            raise
        return json.loads(line)


def drivers(clients: Path, rust: str | None, cleanup: ExitStack) -> dict[str, Driver]:
    here = Path(__file__).parent
    found = {
        "Python": Driver([sys.executable, f"{here}/client.py"], PYTHONPATH=f"{clients}/python/src"),
        "JavaScript": Driver(["node", f"{here}/client.js", f"{clients}/javascript/src/client.js"]),
    } | ({"Rust": Driver([rust])} if rust else {})
    for driver in found.values():
        cleanup.callback(driver.stop)
    return found


def put_parts(bed: Testbed, path: str) -> None:
    key = f"album/~files/{uuid.uuid4()}"
    with open(path, "rb") as file:
        for number, part in enumerate(iter(partial(file.read, PART_BYTES), b"")):
            bed.call("PUT", f"kv/{key}/{number:06}", part)


def hold_lease(bed: Testbed, name: str) -> None:
    token = bed.call("POST", f"leases/{name}/acquire", {"holder": "a", "ttl": 15})["token"]
    bed.call("POST", f"leases/{name}/release", {"token": token})


def count_maps(bed: Testbed, prefix: str, **query: object) -> int:
    return sum(page["count"] for page in bed.pages("maps", prefix=prefix, count="true", **query))


MESSAGE = {"author": "a", "body": "hello"}
COUNT = {"collection": "counters", "op": "increment"}
# An operation over HTTP, and as a command. `{}` stands for the argument.
OPERATIONS: dict[str, tuple[Callable[[Testbed, str], object], str]] = {
    "kv.get": (lambda bed, key: bed.call("GET", f"kv/{key}"), "kv get {}"),
    "kv.put": (lambda bed, key: bed.call("PUT", f"kv/{key}", "value"), "kv put {} value"),
    "kv.list": (lambda bed, prefix: bed.read("kv", prefix=prefix), "kv list {} --json"),
    "counters.increment": (
        lambda bed, key: bed.call("POST", f"counters/{key}/increment"),
        "counter incr {}",
    ),
    "maps.get": (lambda bed, key: bed.call("GET", f"maps/{key}"), "map get {}"),
    "maps.patch": (
        lambda bed, key: bed.call(
            "PATCH", f"maps/{key}", {"n": uuid.uuid4().hex}, Prefer="return=minimal"
        ),
        'map patch {} {"n":"ID"}',
    ),
    "maps.list": (lambda bed, prefix: bed.read("maps", prefix=prefix), "map list {} --json"),
    "maps.find": (
        lambda bed, prefix: bed.read("maps", prefix=prefix, where=OPEN),
        "map list {} --where status=open --json",
    ),
    "maps.count": (count_maps, "map list {} --count"),
    "sets.add": (
        lambda bed, key: bed.call("PATCH", f"sets/{key}", {"add": [uuid.uuid4().hex]}),
        "set add {} ID",
    ),
    "sets.members": (lambda bed, key: bed.read(f"sets/{key}/members"), "set get {} --json"),
    "topics.post": (
        lambda bed, key: bed.call("POST", f"topics/{key}/messages", MESSAGE),
        "topic post {} hello --author a",
    ),
    "topics.read": (lambda bed, key: bed.read(f"topics/{key}/messages"), "topic read {} --json"),
    "contacts.find": (lambda bed, text: bed.read("contacts", q=text), "contacts search {} --json"),
    "files.attach": (put_parts, "file attach album photos {}"),
    "files.get": (lambda bed, key: bed.call("GET", f"files/{key}"), "file get {} copy"),
    "merge": (lambda bed, key: bed.merge([COUNT | {"key": key}]), ""),
    "changes": (lambda bed, prefix: bed.read("changes", collection="maps", prefix=prefix), ""),
    "lease": (hold_lease, "lock {} -- true"),
}
# JavaScript has these only in a local copy.
NOT_IN_JAVASCRIPT = {"files.attach", "files.get", "merge", "changes"}


def run_command(bed: Testbed, template: str, argument: str) -> int:
    words = template.replace("ID", uuid.uuid4().hex).split()
    output = bed.run(*(argument if word == "{}" else word for word in words))
    return int(output) if "--count" in words else output.count(b"\n")


def everywhere(bed: Testbed, title: str, name: str, argument: str, **options: Any) -> Iterator[Row]:
    """Yields a row for each interface that has the operation. HTTP is the others' baseline."""
    request, command = OPERATIONS[name]
    yield Row(f"{title}, HTTP", partial(request, bed, argument), **options)
    options["baseline"] = f"{title}, HTTP"
    if command:
        yield Row(f"{title}, command", partial(run_command, bed, command, argument), **options)
    for language, driver in bed.clients.items():
        if language != "JavaScript" or name not in NOT_IN_JAVASCRIPT:
            driver.connect(bed)
            yield Row(f"{title}, {language}", partial(driver.call, name, argument), **options)
