"""The honest user, who writes, reads and synchronizes, and later looks for lost edits."""

import sys
import time
from collections import Counter
from contextlib import suppress
from functools import partial

from tests.system.support.nodes import FAILURES, Refused, retry

from .user import User, now_ms, path_of

PAUSE_S = 0.02
# After this time, an offline edit is clearly later than an online write.
OVERWRITE_AFTER_MS = 2_000


def read_body(connection, path):
    """Fails if the node does not say whether it has the value."""
    response = connection.fetch("GET", f"/v1/{path}")
    if response.status not in (200, 404):
        raise Refused(path, response)
    return response.body


class HonestUser(User):
    def __init__(self, nginx, token, name):
        super().__init__(nginx, "127.0.0.3", token)
        self.prefix = f"users/ann/{name}/"
        self.latencies_ms = []
        self.errors = Counter()
        self.lost = Counter()
        # The acknowledged text of each path.
        self.expected = {}
        self.online_writes = []
        self.began_ms = now_ms()
        self.first_position = self.position = self.sync("")

    def call(self, method, path, body=None):
        began = time.perf_counter()
        try:
            return super().call(method, path, body)
        except FAILURES as error:
            self.errors[f"{method} {getattr(error, 'status', 'no response')}"] += 1
            raise
        finally:
            self.latencies_ms.append((time.perf_counter() - began) * 1_000)

    def sync(self, position):
        since = f"&since={position}" if position else ""
        return self.call("GET", f"changes?prefix={self.prefix}{since}").json()["token"]

    def put_offline(self, key, at):
        self.expected.pop(path_of("kv", key), None)
        edit = {"collection": "kv", "op": "put", "key": key, "text": "offline", "at": at}
        (result,) = self.merge(edit)
        if result["status"] == "applied":
            self.expected[path_of("kv", key)] = "offline"
        else:
            self.lost[result["status"]] += 1

    def step(self):
        key = f"{self.prefix}{len(self.latencies_ms)}"
        self.call("PUT", path_of("kv", key), "online")
        self.expected[path_of("kv", key)] = "online"
        self.online_writes.append((now_ms(), key))
        self.call("GET", path_of("kv", key))
        if self.online_writes[0][0] < now_ms() - OVERWRITE_AFTER_MS:
            self.put_offline(self.online_writes.pop(0)[1], now_ms())
        self.position = self.sync(self.position)

    def overwrite(self, path, session):
        """Writes a record of the team. With the attacker's session, the write is not concurrent."""
        own_session, self.session = self.session, session
        text = "honest" * 500
        with suppress(*FAILURES):
            self.call("PUT", path, {"text": text})
            self.expected[path] = text
        self.session = own_session

    def work(self, seconds, victims):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            with suppress(*FAILURES):
                self.step()
            while not victims.empty() and time.monotonic() < end:
                self.overwrite(*victims.get())
            time.sleep(PAUSE_S)
        # A second device was offline all the time.
        with suppress(*FAILURES):
            self.put_offline(f"{self.prefix}old", self.began_ms)
            self.sync(self.first_position)

    def clean_up(self, admin, filled_map):
        """An admin writes, and deletes data of the attacker. Then this user reuses a record."""
        path = path_of("maps", filled_map)
        try:
            admin.call("PUT", "kv/note", "x" * 100_000)
            for item in admin.call("GET", "kv?prefix=teams/values/&limit=50").json()["items"]:
                # A read gives no session token, so the next node may not have the value yet.
                response = admin.connection.fetch("DELETE", f"/v1/{path_of('kv', item['key'])}")
                if response.status >= 300 and response.status != 404:
                    raise Refused(item["key"], response)
            admin.call("DELETE", path)
        except FAILURES as error:
            self.errors[f"admin {getattr(error, 'status', 'no response')}"] += 1
        self.overwrite(path, admin.session)

    def verify(self, nodes):
        for node in nodes:
            connection = node.connect()
            for path, text in self.expected.items():
                body = retry(path, partial(read_body, connection, path), 30)
                if text.encode() not in body:
                    self.lost[f"missing on {node.name}"] += 1
                    print(f"{node.name}: {path} is {body[-200:]}", file=sys.stderr)

    def percentile_ms(self, percent):
        return sorted(self.latencies_ms)[len(self.latencies_ms) * percent // 100]
