"""The load of the soak test, and the model of what the nodes have acknowledged.

The data has a constant size, but keys are used only once: a new one replaces each deleted one.
Counters and fenced keys are the exception, because their deletions are never collected.
"""

import itertools
import random
import re
import threading
import time
import uuid
from collections import Counter, deque
from contextlib import closing, suppress
from datetime import UTC, datetime

from soak.nodes import STEADY_NODES, Unavailable, any_node
from support.nodes import Redis

SLOTS_PER_KIND = 20
BATCH_KEYS = 40
BATCHES_RETAINED = 50
TTL_S = 20
TEXT = {"Content-Type": "text/plain"}
NUMBERS = itertools.count()


def fresh(prefix):
    return f"{prefix}-{next(NUMBERS)}"


def text():
    return random.randbytes(50).hex()


def expect(what, found, expected):
    assert found == expected, f"{what}: found {found!r:.500}, but expected {expected!r:.500}"


def aged_uuid():
    """A counter remembers a key for ten minutes after its time. This one has two minutes left."""
    ms = int((time.time() - 8 * 60) * 1000)
    bits = ms << 80 | 7 << 76 | random.getrandbits(12) << 64 | 2 << 62 | random.getrandbits(62)
    return str(uuid.UUID(int=bits))


class Slot:
    """Holds one entity after another. `value` is its acknowledged value, or None."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.home = random.choice(cluster.nodes)
        self.key = self.new_key()
        self.value = None
        self.session = {}

    @property
    def path(self):
        return f"/v1/{self.collection}/{self.key}"

    def visit(self):
        node = self.node()
        self.check(node)
        if self.value is not None and random.random() < 0.4:
            self.delete(node)
            # A session can end when it is older than the retention, so each key has its own.
            self.key = self.new_key()
            self.value = None
            self.session = {}
        self.value = self.write(node)

    def new_key(self):
        return fresh(self.collection)

    def node(self):
        return any_node(self.cluster)

    def send(self, node, method, path, body=None, headers=None, allowed=()):
        response = node.request(method, path, body, self.session | (headers or {}), allowed)
        if token := response.getheader("Grapevine-Token"):
            self.session = {"Grapevine-Token": token}
        return response

    def check(self, node):
        if self.value is not None:
            expect(f"{self.path} on {node.name}", self.read(node), self.value)

    def read(self, node):
        return self.send(node, "GET", self.path).value

    def delete(self, node):
        self.send(node, "DELETE", self.path)


class KeyValue(Slot):
    collection = "kv"

    def write(self, node):
        # Long values have a table of their own.
        value = text() * random.choice([1, 1, 1, 50])
        self.send(node, "PUT", self.path, value, TEXT)
        return value


class Map(Slot):
    collection = "maps"

    def write(self, node):
        fields = {fresh("field"): text()}
        body = dict.fromkeys(self.value or {}) | fields
        self.send(node, "PATCH" if self.value else "PUT", self.path, body)
        return fields


class Set(Slot):
    collection = "sets"

    def read(self, node):
        return set(self.send(node, "GET", f"{self.path}/members").value["items"])

    def write(self, node):
        old = self.value or set()
        new = {fresh("member") for _ in range(3)}
        self.send(node, "PATCH", f"{self.path}", {"add": list(new)})
        self.value = old | new
        if old:
            self.send(node, "PATCH", f"{self.path}", {"remove": list(old)})
        return new


class Contact(Slot):
    collection = "contacts"

    def read(self, node):
        name = self.key.replace("-", "")
        found = self.send(node, "GET", f"/v1/contacts?q={name}x").value["items"]
        expect(f"the search for {name}", [contact["id"] for contact in found], [self.key])
        return found[0]["note"]

    def fields(self):
        return {"name": f"Ada {self.key.replace('-', '')}x", "note": text(), "title": fresh("job")}

    def write(self, node):
        phone = {"number": f"+44 20 7946 0{random.randrange(1000):03}"}
        body = self.fields() | {"phones": [phone], "groups": [f"group {random.randrange(5)}"]}
        self.send(node, "PATCH" if self.value else "PUT", self.path, body)
        return body["note"]


class OfflineContact(Contact):
    def write(self, node):
        fields = self.fields()
        now = datetime.now(UTC).isoformat()
        edit = {"id": str(uuid.uuid4()), "at": now, "collection": "contacts", "key": self.key}
        if self.value:
            version = self.send(node, "GET", self.path).value["version"]
            edit |= {"op": "patch", "patch": fields, "version": version}
        else:
            edit |= {"op": "create", "contact": fields}
        response = self.send(node, "POST", "/v1/merge", {"now": now, "edits": [edit]})
        expect("an offline edit", response.value["results"][0]["status"], "applied")
        return fields["note"]


class WithoutSession:
    """Redis and CardDAV keep the order of writes only on one node."""

    def node(self):
        if not self.home.is_serving:
            raise Unavailable(f"{self.home.name} is stopped")
        return self.home


class Card(WithoutSession, Contact):
    def new_key(self):
        """A `UID` that is a UUID becomes the id of the contact."""
        return str(uuid.uuid4())

    def write(self, node):
        fields = self.fields()
        path = f"/dav/contacts/{self.key}.vcf"
        lines = ["BEGIN:VCARD", "VERSION:3.0", f"UID:{self.key}", f"FN:{fields['name']}"]
        lines += [f"NOTE:{fields['note']}", f"X-SOAK:{text()}", "END:VCARD", ""]
        headers = {"Content-Type": "text/vcard"}
        if self.value:
            headers["If-Match"] = node.request("GET", path).getheader("ETag")
        node.request("PUT", path, "\r\n".join(lines), headers)
        return fields["note"]

    def delete(self, node):
        node.request("DELETE", f"/dav/contacts/{self.key}.vcf")


class RedisKey(WithoutSession):
    def delete(self, node):
        expect(f"DEL {self.key}", node.command("DEL", self.key), 1)


class RedisString(RedisKey, KeyValue):
    def read(self, node):
        return node.command("GET", self.key)

    def write(self, node):
        node.command("SET", self.key, value := text())
        return value


class RedisHash(RedisKey, Map):
    def read(self, node):
        words = node.command("HGETALL", self.key)
        return dict(zip(words[::2], words[1::2], strict=True))

    def write(self, node):
        count = node.command("HINCRBY", self.key, "count", 1)
        expect(f"HINCRBY {self.key}", count, int(self.value["count"]) + 1 if self.value else 1)
        return {"count": str(count)}


class RedisSet(RedisKey, Set):
    def read(self, node):
        return set(node.command("SMEMBERS", self.key))

    def write(self, node):
        node.command("MULTI")
        node.command("SADD", self.key, member := fresh("member"))
        node.command("SREM", self.key, *(self.value or ["nobody"]))
        node.command("EXEC")
        return {member}


KINDS = [KeyValue, Map, Set, Contact, OfflineContact, Card, RedisString, RedisHash, RedisSet]


class Load:
    def __init__(self, cluster):
        self.cluster = cluster
        self.slots = [kind(cluster) for _ in range(SLOTS_PER_KIND) for kind in KINDS]
        self.next_slots = itertools.cycle(self.slots)
        self.batches = deque()
        self.counters = Counter()
        self.refusals = Counter()
        self.copy = {}
        self.position = None
        self.sync_token = ""
        self.fencing_token = 0
        self.report = None
        self.watchers = [
            threading.Thread(target=drain, args=[node.open("GET", "/v1/watch")], daemon=True)
            for node in cluster.nodes[:STEADY_NODES]
        ]
        for watcher in self.watchers:
            watcher.start()

    def round(self):
        """Uses each kind of data once."""
        visits = [next(self.next_slots).visit for _ in KINDS]
        others = [self.batch, self.count, self.expire, self.post, self.publish, self.lease]
        self.attempt(*visits, *others, self.lease, self.follow_changes)

    def rare_round(self):
        assert all(watcher.is_alive() for watcher in self.watchers), "a stream of changes ended"
        self.attempt(self.synchronize_phone, self.fenced_write, self.administer)

    def attempt(self, *steps):
        for step in steps:
            try:
                step()
            except Unavailable as error:
                self.refusals[re.search(r"grapevine:([\w-]+)|$", str(error))[1] or "stopped"] += 1

    def batch(self):
        """Replaces the oldest key-values. A delete also cancels a value that has not arrived."""
        new = {fresh("bulk"): text() for _ in range(BATCH_KEYS)}
        old = self.batches[0] if len(self.batches) == BATCHES_RETAINED else {}
        writes = [{"op": "put", "key": key, "text": value} for key, value in new.items()]
        writes += [{"op": "delete", "key": key} for key in old]
        body = {"writes": [write | {"collection": "kv"} for write in writes]}
        results = any_node(self.cluster).request("POST", "/v1/batch", body).value["results"]
        assert all(result["status"] < 300 for result in results), results
        self.batches.append(new)
        if old:
            self.batches.popleft()

    def count(self):
        for name, headers in [("plain", {}), ("keyed", {"Idempotency-Key": aged_uuid()})]:
            node = any_node(self.cluster)
            node.request("POST", f"/v1/counters/{name}/increment", {"by": 1}, headers)
            self.counters[name] += 1

    def expire(self):
        node = any_node(self.cluster)
        node.request("PUT", f"/v1/kv/{fresh('expiring')}?ttl={TTL_S}", text(), TEXT)
        command, *arguments = random.choice([["INCR"], ["HSET", "a", "b"], ["SADD", "a", "b"]])
        node.command(command, key := fresh("expiring"), *arguments)
        node.command("EXPIRE", key, TTL_S)

    def post(self):
        """A stream on one node gets a message that was posted on another."""
        with closing(any_node(self.cluster).open("GET", "/v1/topics/news/stream")) as stream:
            expect("the status of a stream", stream.status, 200)
            message = {"author": "ada", "body": text()}
            key = {"Idempotency-Key": fresh("post")}
            any_node(self.cluster).request("POST", "/v1/topics/news/messages", message, key)
            deadline = time.monotonic() + 60
            while message["body"].encode() not in (line := stream.readline()):
                assert line and time.monotonic() < deadline, "a stream has missed a message"

    def publish(self):
        with closing(Redis(any_node(self.cluster))) as subscriber:
            subscriber.send("SUBSCRIBE", channel := fresh("channel"))
            any_node(self.cluster).command("PUBLISH", channel, message := text())
            expect("a subscriber", subscriber.read(), ["message", channel, message])

    def acquire(self, node, name):
        """Returns None if an earlier request, whose response was an error, holds the lease."""
        body = {"holder": fresh("worker"), "ttl": 5}
        response = node.request("POST", f"/v1/leases/{name}/acquire", body, allowed=[409])
        if response.status == 409:
            return None
        assert response.value["token"] > self.fencing_token, f"an old token: {response.value}"
        self.fencing_token = response.value["token"]
        return {"token": self.fencing_token}

    def lease(self):
        """One lease in ten is not released, and expires."""
        node = any_node(self.cluster)
        name = fresh("lease")
        if (token := self.acquire(node, name)) and random.random() < 0.9:
            node.request("POST", f"/v1/leases/{name}/release", token, allowed=[409])

    def fenced_write(self):
        node = any_node(self.cluster)
        if token := self.acquire(node, "report"):
            headers = {"Grapevine-Lease": "report", "Grapevine-Fencing-Token": token["token"]}
            node.request("PUT", "/v1/kv/report", value := text(), TEXT | headers)
            self.report = value
            node.request("POST", "/v1/leases/report/renew", token, allowed=[409])

    def follow_changes(self):
        """Keeps a copy of the key-values, as an offline client does."""
        node = any_node(self.cluster)
        page = {"next": True}
        while page["next"]:
            since = f"&since={self.position}" if self.position else ""
            page = node.get(f"/v1/changes?collection=kv&limit=1000{since}")
            for change in page["items"]:
                self.copy.pop(change["key"], None)
                if not change["deleted"] and not change["key"].startswith("expiring"):
                    self.copy[change["key"]] = change["value"]["text"]
            self.position = page["next"] or page["token"]

    def synchronize_phone(self):
        body = f"""<sync-collection xmlns="DAV:"><sync-token>{self.sync_token}</sync-token>
            <sync-level>1</sync-level><prop><getetag/></prop></sync-collection>"""
        headers = {"Content-Type": "application/xml"}
        xml = any_node(self.cluster).request("REPORT", "/dav/contacts/", body, headers).value
        self.sync_token = re.search(r"sync-token>([^<]+)<", xml)[1]

    def administer(self):
        node = any_node(self.cluster)
        for path in ["/v1/trash", "/v1/contacts/export", "/v1/contacts/duplicates", "/v1/topics"]:
            node.get(path)
        node.command("SCAN", 0)
        token = node.request("POST", "/v1/tokens", {"role": "read"}).value
        node.request("DELETE", f"/v1/tokens/{token['id']}")

    def check(self):
        """Compares every node with the model. The nodes must agree, and all TTLs must be over."""
        slots = [slot for slot in self.slots if slot.value is not None]
        values = {key: value for batch in self.batches for key, value in batch.items()}
        values |= {slot.key: slot.value for slot in slots if slot.collection == "kv"}
        values |= {"report": self.report} if self.report else {}
        self.follow_changes()
        expect("differences of the copy", self.copy.items() ^ values.items(), set())
        for node in self.cluster.nodes:
            for slot in slots:
                slot.check(node)
            for collection in ["maps", "sets", "contacts"]:
                keys = {item.get("key") or item["id"] for item in node.items(f"/v1/{collection}")}
                expected = {slot.key for slot in slots if slot.collection == collection}
                expect(f"differences of {collection} on {node.name}", keys ^ expected, set())
            keys = [item["key"] for item in node.items("/v1/kv")]
            stored = dict(zip(keys, node.command("MGET", *keys), strict=True))
            expect(f"differences of kv on {node.name}", stored.items() ^ values.items(), set())
            counters = {item["key"]: item["value"] for item in node.items("/v1/counters")}
            expect(f"the counters on {node.name}", counters, dict(self.counters))


def drain(stream):
    """Reads many events at once, without decoding them, to save CPU time."""
    with suppress(Exception):
        while stream.fp.read1(2**20):
            time.sleep(0.1)
