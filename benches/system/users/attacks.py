"""The hostile user. Each attack runs in a loop, on its own connections."""

import base64
import itertools
import os
import random
import threading
import time
from collections import Counter

from tests.system.support.nodes import FAILURES

from ..common import TOKEN_HEADER
from .user import User, now_ms, path_of

# Attacks that use up space have their own prefixes, so that a full quota does not end the others.
TEAMS = ["shared", "sets", "values"]
LARGE_MAP = "users/eve/large"
FILLED_MAP = "teams/shared/filled"
# The result of an attack that has reached its goal.
BREACH = "BREACH"
# Attacks, each with its number of connections and its pause in seconds.
ATTACKS = {
    "patches": (1, 0),
    "invented_session": (3, 1),
    "invented_version": (2, 1),
    "invented_time": (1, 0.3),
    "uploads": (64, 10),
    "lists": (12, 0),
    "deletions": (1, 0),
    "fields": (1, 0.1),
    "disk": (1, 0.1),
    "author": (1, 1),
    "cluster": (1, 1),
}
# Without a pause after a refusal, the attacker's own CPU time would dominate a small machine.
REFUSAL_PAUSE_S = 0.05


def long_integer(number):
    """Encodes a number of more than 32 bits, as bincode does."""
    return b"\xfd" + number.to_bytes(8, "little")


def future_time(ahead_ms=55_000):
    return long_integer((now_ms() + ahead_ms) << 16)


def token_text(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class Attacker(User):
    """An attack returns a text if it has more to report than its success."""

    def __init__(self, nginx, token, victims):
        super().__init__(nginx, "127.0.0.2", token)
        # The records of the team that were attacked. The honest user writes them next.
        self.victims = victims
        self.filled_parts = 0

    def prepare(self):
        self.call("PUT", path_of("maps", LARGE_MAP), {f"f{number}": 1 for number in range(50_000)})
        self.call("PUT", path_of("maps", FILLED_MAP), {"a": 1})

    def patches(self, turn):
        edit = {"collection": "maps", "key": LARGE_MAP, "op": "patch"}
        edits = [edit | {"patch": {f"f{number}": turn}} for number in range(150)]
        return self.merge(*edits)[-1]["status"]

    def invented_session(self, _):
        # One unknown replica has a write in each of the first 64 partitions.
        writes = b"".join(bytes([partition, 1, 0, 9]) for partition in range(64))
        replica = now_ms().to_bytes(6) + os.urandom(10)
        token = b"\x02\x01" + replica + b"\x40" + writes + b"\0\0"
        self.session = {TOKEN_HEADER: token_text(token)}
        self.call("GET", "kv?prefix=users/eve/")

    def invented_version(self, turn):
        collection, value = random.choice([("maps", {"fields": {"a": 1}}), ("kv", {"text": "a"})])
        edit = {"collection": collection, "key": f"teams/shared/version{turn}"}
        (result,) = self.merge(edit | {"op": "put"} | value)
        if "version" not in result:
            return result["status"]
        (change,) = self.call("GET", f"changes?prefix={edit['key']}").json()["items"]
        # The format, the number of replicas, and the first of them.
        start = base64.urlsafe_b64decode(change["value"]["version"] + "==")[:8]
        future = future_time(random.choice([55_000, 3_600_000]))
        version = token_text(start + long_integer(2**63) + bytes(3) + future)
        status = self.merge(edit | {"op": "delete", "version": version})[0]["status"]
        # After a failure, the removal may still run, and rightly remove a later write.
        self.victims.put((path_of(collection, edit["key"]), self.session))
        return status

    def invented_time(self, _):
        self.session = {TOKEN_HEADER: token_text(b"\x02\0\0\0\x01" + future_time())}
        self.call("PUT", path_of("kv", "users/eve/time"), "x")

    def uploads(self, turn):
        def trickle():
            yield bytes(4_000_000)
            for _ in range(1_000):
                time.sleep(1)
                yield bytes(4_000)

        request = (
            ("POST", "/v1/groups/rename") if turn % 2 else ("PUT", "/v1/maps/users%2Feve%2Fup")
        )
        headers = {"Content-Length": "8000000", "Content-Type": "application/json"}
        self.connection.call(*request, trickle(), headers)

    def lists(self, _):
        self.call("GET", "changes?prefix=users/eve/&limit=1000")

    def deletions(self, turn):
        path = path_of("sets", f"teams/sets/{turn:0490}")
        self.call("PATCH", path, {"add": [str(member) for member in range(1_000)]})
        self.call("DELETE", path)

    def fields(self, _):
        if self.filled_parts == 12:
            return "full"
        names = [f"{self.filled_parts}-{number:01000}" for number in range(1_000)]
        for value in [1, None]:
            self.call("PATCH", path_of("maps", FILLED_MAP), dict.fromkeys(names, value))
        self.filled_parts += 1
        return None

    def disk(self, turn):
        self.call("PUT", path_of("kv", f"teams/values/{turn}"), os.urandom(1_000_000))

    def author(self, _):
        post = self.call("POST", "topics/chat-shared/messages", {"author": "ann", "body": "x"})
        return BREACH if post.json()["author"] == "ann" else "own name"

    def cluster(self, _):
        return BREACH if self.call("GET", "cluster").json()["members"] else "no members"


def run(new_attacker, names, pipe):
    """Attacks until `pipe` gets a message. Then sends the results."""
    results = {name: [] for name in names}
    turns = itertools.count(1_000_000)

    def repeat(name, pause_s):
        attack = getattr(new_attacker(), name)
        for turn in turns:
            try:
                results[name].append(attack(turn) or "done")
            except FAILURES as error:
                results[name].append(getattr(error, "status", "no response"))
                time.sleep(REFUSAL_PAUSE_S)
            time.sleep(pause_s)

    for name in names:
        connections, pause_s = ATTACKS[name]
        for _ in range(connections):
            threading.Thread(target=repeat, args=(name, pause_s), daemon=True).start()
    pipe.recv()
    pipe.send({name: Counter(outcomes) for name, outcomes in results.items()})
