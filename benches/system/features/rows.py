"""The rows of each feature. A feature yields them in order, and prepares its data between them."""

import json
import random
import shutil
import sqlite3
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from typing import Any

import jwt
from cryptography.hazmat.primitives.asymmetric import ec
from tests.system.support.nodes import BOOK, ENVIRONMENT, Redis, retry, sync_report

from ..common import REPORT_HEADERS, converge
from ..peers import merge
from ..users.user import now_ms
from .couchdb import CouchDB
from .interfaces import COUNT, MESSAGE, OPEN, count_maps, everywhere
from .testbed import Json, Row, Testbed

Rows = Iterator[Row]
FEATURES: dict[str, tuple[int, Callable[[Testbed], Rows]]] = {}
FIRST = "d/00000000"
SCHEMA = {
    "required": ["title", "status"],
    "properties": {"status": {"enum": ["open", "done"]}, "due": {"format": "date"}},
    "x-indexes": ["status", "due"],
}
KEY = ec.generate_private_key(ec.SECP256R1())
once = partial(Row, once=True)
one = partial(Row, flat=True)


def feature(size: int) -> Callable[[Callable[[Testbed], Rows]], None]:
    return lambda rows: FEATURES.update({rows.__name__: (size, rows)})


def order(number: int) -> Json:
    """One order in a hundred is open."""
    return {
        "title": f"Repair pump {number}",
        "status": "done" if number % 100 else "open",
        "due": f"2027-{1 + number % 12:02}-{1 + number // 12 % 28:02}",
        "site": {"floor": number % 9},
    }


def write(collection: str, op: str, key: str, **more: object) -> Json:
    return {"collection": collection, "op": op, "key": key, **more}


def keys(count: int, prefix: str = "d/") -> list[str]:
    return [f"{prefix}{number:08}" for number in range(count)]


def orders(count: int, prefix: str = "d/") -> list[Json]:
    numbered = enumerate(keys(count, prefix))
    return [write("maps", "put", key, fields=order(number)) for number, key in numbered]


def values(count: int, size: int = 100) -> list[Json]:
    return [write("kv", "put", key, text=random.randbytes(size // 2).hex()) for key in keys(count)]


def deletions(writes: list[Json]) -> list[Json]:
    return [write(each["collection"], "delete", each["key"]) for each in writes]


def command(bed: Testbed, words: str, baseline: str = "", **options: Any) -> Row:
    return Row(f"`{words}`", partial(bed.run, *words.split()), baseline, **{"once": True} | options)


def first_page(bed: Testbed, title: str, path: str, baseline: str = "", **query: object) -> Row:
    """The row reads until it has 20 items, because a page can be empty."""

    def read() -> None:
        count = 0
        for page in bed.pages(path, limit=20, **query):
            if (count := count + len(page["items"])) >= 20:
                return

    return one(title, read, baseline)


def sqlite(bed: Testbed, writes: list[Json]) -> Rows:
    database = bed.cleanup.enter_context(closing(sqlite3.connect(bed.folder / "sqlite")))
    database.execute("create table items (key text, json text)")
    database.execute("create index keys on items (key)")

    def insert() -> None:
        with database:
            rows = ((each["key"], json.dumps(each)) for each in writes)
            database.executemany("insert into items values (?, ?)", rows)

    yield once("sqlite3 inserts", insert)
    select = "select json from items order by key"
    yield Row("sqlite3 reads", lambda: [json.loads(text) for (text,) in database.execute(select)])


def stored(bed: Testbed, writes: list[Json], per_request: int = 1_000) -> Rows:
    yield from sqlite(bed, writes)
    yield once("batches", partial(bed.batch, writes, per_request), "sqlite3 inserts")


def copied(bed: Testbed, read: str = "all changes") -> Rows:
    """Copies all data in each way. Afterwards, a new node with a copy is in use."""
    source = bed.node

    def join() -> None:
        node = bed.start(seed=source.peer)
        node.token = source.token
        converge(node, 2)

    if read == "all changes":
        yield Row(read, partial(bed.read, "changes"), "sqlite3 reads")
    yield command(bed, "dump -o dump", read)
    yield command(bed, "backup -o backup", read)
    yield command(bed, "bundle export -o bundle", read)
    yield command(bed, "restore backup --data restored --copy --secret-file secret", "batches")
    yield once("a second node catches up", join, "batches")
    for words in ["load dump", "bundle import bundle --foreign"]:
        for node in bed.nodes:
            node.kill()
        bed.use(bed.new_cluster())
        yield command(bed, words, "batches")


@feature(500)
def kv(bed: Testbed) -> Rows:
    yield from stored(bed, values(bed.size))
    yield from everywhere(bed, "list", "kv.list", "d/", count=bed.size, baseline="sqlite3 reads")
    yield from everywhere(bed, "get", "kv.get", FIRST, flat=True)
    yield from everywhere(bed, "put", "kv.put", FIRST, flat=True, baseline="get, HTTP")
    for language, driver in bed.clients.items():
        connect = partial(driver.call, "connect", driver.target)
        yield one(f"make a client, {language}", connect, "get, HTTP")
    yield from copied(bed)
    yield command(bed, "kv delete --prefix d/ --yes", "batches")
    yield first_page(bed, "list the emptied prefix", "kv", "get, HTTP", prefix="d/")
    bed.batch([each | {"key": f"ttl/{each['key']}", "ttl": "1ms"} for each in values(bed.size)])
    yield first_page(bed, "list expired keys", "kv", "get, HTTP", prefix="ttl/")


@feature(500)
def counters(bed: Testbed) -> Rows:
    yield from stored(bed, [COUNT | {"key": key} for key in keys(bed.size)])
    yield Row("list", partial(bed.read, "counters"), "sqlite3 reads", bed.size)
    yield once(
        "offline counts of one", lambda: bed.merge([COUNT | {"key": FIRST}] * bed.size), "batches"
    )
    yield from everywhere(bed, "count", "counters.increment", FIRST, flat=True)
    yield from everywhere(
        bed, "an offline count", "merge", FIRST, flat=True, baseline="count, HTTP"
    )
    yield from copied(bed)


@feature(2_000)
def maps(bed: Testbed) -> Rows:
    size = bed.size
    yield from stored(bed, orders(size))
    yield from everywhere(bed, "list", "maps.list", "d/", count=size, baseline="sqlite3 reads")
    yield from everywhere(bed, "count", "maps.count", "d/", count=size, baseline="list, HTTP")
    yield from everywhere(bed, "get", "maps.get", FIRST, flat=True)
    yield from everywhere(bed, "patch", "maps.patch", FIRST, flat=True, baseline="get, HTTP")
    yield first_page(bed, "list no conflicts", "conflicts", "get, HTTP")
    for name in ["rows.csv", "rows.jsonl"]:
        yield command(bed, f"map export {name} --prefix d/", "sqlite3 reads")
        yield command(bed, f"map import {name} --prefix {name}/", "sqlite3 inserts")
    yield command(bed, "map delete --prefix d/ --yes", "batches")
    yield first_page(bed, "list the emptied prefix", "maps", "get, HTTP", prefix="d/")
    yield one("its first download", partial(bed.read, "changes", prefix="d/"), "get, HTTP")


@feature(2_000)
def queries(bed: Testbed) -> Rows:
    size, more = bed.size, orders(bed.size // 4, "d/more")
    matches = len(range(0, size, 100))
    late, done = {"due": {"gte": "2027-06"}}, {"status": {"eq": "done"}}
    pages: dict[str, Json] = {
        "20 by key": {},
        "20 that are done": {"where": done},
        "20 from a date on, by date": {"where": late, "order": "due"},
        "20 that are done, by date": {"where": done, "order": "due"},
        "20 that are open, by date": {"where": OPEN, "order": "due"},
        "20 of two dates": {"where": {"due": {"in": ["2027-01-01", "2027-02-02"]}}},
    }
    if program := shutil.which("couchdb"):
        peer = CouchDB(bed, program)
        yield once("CouchDB: batches", partial(peer.write, orders(size)))
        yield Row("CouchDB: 1%, no index", partial(peer.find, size, OPEN), count=matches)
        yield once("CouchDB: two indexes", partial(peer.add_indexes, ["status", "due"]))
        yield Row("CouchDB: 1%", partial(peer.find, size, OPEN), count=matches)
        for title, query in pages.items():
            yield one(f"CouchDB: {title}", partial(peer.find, 20, **query))
        yield once("CouchDB: a quarter more", partial(peer.write, more))
        peer.stop()

    def add_indexes() -> None:
        bed.call("PUT", "schemas/d/", SCHEMA)
        for field in SCHEMA["x-indexes"]:
            retry("the index", partial(bed.page, "maps", prefix="d/", order=field, limit=1))

    find = partial(bed.read, prefix="d/", where=OPEN)
    yield once("batches", partial(bed.batch, orders(size)), "CouchDB: batches")
    yield Row("1%, no index", partial(find, "maps"), "CouchDB: 1%, no index", matches)
    yield once("two indexes", add_indexes, "CouchDB: two indexes")
    yield from everywhere(bed, "1%", "maps.find", "d/", count=matches, baseline="CouchDB: 1%")
    yield Row("download 1%", partial(find, "changes", collection="maps"), "1%, HTTP", matches)
    yield Row(
        "count 99%", partial(count_maps, bed, "d/", where=done), "1%, no index", size - matches
    )
    yield Row(
        "all by date", partial(bed.read, "maps", prefix="d/", order="due"), "1%, no index", size
    )
    yield Row(
        "no invalid ones", partial(bed.read, "maps", prefix="d/", invalid="true"), "1%, no index", 0
    )
    for title, query in pages.items():
        yield first_page(bed, title, "maps", f"CouchDB: {title}", prefix="d/", **query)
    yield once("a quarter more", partial(bed.batch, more), "CouchDB: a quarter more")


@feature(25)
def schemas(bed: Testbed) -> Rows:
    put = partial(bed.call, "PUT", body=SCHEMA)
    yield once("put", lambda: [put(f"schemas/{key}/") for key in keys(min(bed.size, 256))])
    yield Row("list", partial(bed.read, "schemas"))
    yield one("1,000 maps without one", partial(bed.batch, orders(1_000, "e/")), once=True)
    writes = orders(1_000, f"{FIRST}/")
    yield one(
        "1,000 maps with one", partial(bed.batch, writes), "1,000 maps without one", once=True
    )


@feature(1_000)
def fields(bed: Testbed) -> Rows:
    """One map with many fields."""
    names = keys(bed.size, "f")
    bed.call("PUT", "maps/small", order(1))
    yield one("patch a small map", lambda: bed.call("PATCH", "maps/small", {"n": random.random()}))
    baseline = "patch a small map"
    yield from stored(bed, [write("maps", "put", FIRST, fields=dict.fromkeys(names, "value"))])
    yield Row("get", partial(bed.call, "GET", f"maps/{FIRST}"), "sqlite3 reads")
    yield from everywhere(bed, "patch", "maps.patch", FIRST, flat=True, baseline=baseline)

    def patch(**fields: object) -> list[Json]:
        return [write("maps", "patch", FIRST, patch=fields or {"n": random.random()})]

    yield one("patch in a batch", lambda: bed.batch(patch()), baseline)
    yield one("an offline edit", lambda: bed.merge(patch()), baseline)
    bed.call("PUT", "schemas/d/", {"properties": {"n": {}}, "x-indexes": ["n"]})
    yield one("the same with a schema and an index", lambda: bed.merge(patch()), baseline)
    yield once("remove all fields", lambda: bed.batch(patch(**dict.fromkeys(names))), "batches")
    yield one("get the rest", partial(bed.call, "GET", f"maps/{FIRST}"), baseline)


@feature(1_000)
def edits(bed: Testbed) -> Rows:
    writes = orders(bed.size)
    yield once("batches", partial(bed.batch, orders(bed.size, "e/")))
    yield once("new records", partial(bed.merge, writes), "batches")
    patches = [write("maps", "patch", key, patch={"title": "New"}) for key in keys(bed.size)]
    yield once("conflicting edits", partial(bed.merge, patches), "batches")
    yield from everywhere(bed, "download", "changes", "d/", count=bed.size)
    yield Row("list the conflicts", partial(bed.read, "conflicts"), "download, HTTP", bed.size)
    yield one("count the conflicts", partial(bed.call, "GET", "conflicts/count"))
    groups = [each | {"group": str(n // 100)} for n, each in enumerate(orders(bed.size, "g/"))]
    yield once("groups of 100", partial(bed.merge, groups), "new records")


@feature(2_000)
def saves(bed: Testbed) -> Rows:
    numbers = iter(range(1, 1 << 32))
    [created] = bed.merge([write("maps", "put", "note", fields={"text": ""})])
    version = {"version": created["version"]}

    def save(count: int) -> None:
        """Saves one field as `useField` does: with numbered ids, and the last version."""
        ids = [f"3f9a61c2-77d0-8b14-8e05-{next(numbers):012x}" for _ in range(count)]
        patches = [
            write("maps", "patch", "note", id=id, patch={"text": id}, creates=[]) for id in ids
        ]
        version["version"] = bed.merge(each | version for each in patches)[-1]["version"]

    yield one("an early save of a field", partial(save, 1))
    for _ in range(bed.size // 20):
        save(20)
    yield one("a late save", partial(save, 1), "an early save of a field")
    yield one("get that record", partial(bed.call, "GET", "maps/note"), "an early save of a field")


@feature(2_000)
def sets(bed: Testbed) -> Rows:
    """One large set."""
    members = merge.batches(keys(bed.size, "m"))
    yield from sqlite(bed, [{"key": key} for key in keys(bed.size, "m")])
    additions = [write("sets", "patch", "s", patch={"add": batch}) for batch in members]
    yield once("batches", partial(bed.batch, additions, 1), "sqlite3 inserts")
    yield from everywhere(
        bed, "members", "sets.members", "s", count=bed.size, baseline="sqlite3 reads"
    )
    yield one("has", partial(bed.call, "GET", "sets/s/members/m00000000"))
    yield one("size", partial(bed.call, "GET", "sets/s"), "has")
    yield first_page(bed, "list the sets", "sets", "has")
    yield from everywhere(bed, "add", "sets.add", "s", flat=True, baseline="has")
    yield from copied(bed)
    yield command(bed, "set delete s", "batches")
    yield first_page(bed, "list the emptied set", "sets/s/members", "has")


@feature(500)
def topics(bed: Testbed) -> Rows:
    yield from stored(bed, [write("topics", "post", "t", message=MESSAGE)] * bed.size)
    yield from everywhere(bed, "read", "topics.read", "t", count=bed.size, baseline="sqlite3 reads")
    yield first_page(bed, "the newest 20", "topics/t/messages", order="newest")
    yield first_page(bed, "list the topics", "topics", "the newest 20")
    yield from everywhere(bed, "post", "topics.post", "t", flat=True)
    yield from copied(bed, "read, HTTP")
    bed.call("PUT", "topics/t", {"retain_count": bed.size // 2})
    yield first_page(bed, "the oldest 20 with a retention", "topics/t/messages", "the newest 20")
    post = partial(bed.call, "POST", "topics/t/messages", MESSAGE)
    yield one("post with a retention", post, "post, HTTP")
    yield command(bed, "topic delete t", "batches")
    yield first_page(bed, "read the emptied topic", "topics/t/messages", "the newest 20")


@feature(500)
def contacts(bed: Testbed) -> Rows:
    book = merge.contacts(bed.size).items()
    group = {"groups": ["Crew"]}
    yield from stored(
        bed, [write("contacts", "put", id, contact=card | group) for id, card in book]
    )
    yield from everywhere(
        bed, "find all", "contacts.find", "crew", count=bed.size, baseline="sqlite3 reads"
    )
    yield first_page(bed, "20 by name", "contacts")
    yield first_page(bed, "20 by family name", "contacts", "20 by name", sort="family", locale="sv")
    yield first_page(bed, "20 of a group", "contacts", "20 by name", group="Crew")
    for text in ["a", "an ma", "crew", "+44 20 7946 0001", "crew nobody"]:
        yield first_page(bed, f"20 for `{text}`", "contacts", "20 by name", q=text)
    yield Row("duplicates", partial(bed.read, "contacts/duplicates"), "find all, HTTP")
    yield Row("summary", partial(bed.call, "GET", "contacts/summary"), "find all, HTTP")
    report = partial(bed.http.call, "REPORT", BOOK, sync_report(""), REPORT_HEADERS)
    yield Row("first sync of CardDAV", report, "find all, HTTP")
    yield command(bed, "contacts rename-group Crew Deck", "batches")
    yield command(bed, "contacts export book.vcf", "find all, HTTP")
    yield command(bed, "contacts export book.csv", "find all, HTTP")
    yield from copied(bed)
    yield once(
        "delete", partial(bed.batch, [write("contacts", "delete", id) for id, _ in book]), "batches"
    )
    yield first_page(bed, "20 of the trash", "trash", "20 by name")
    yield command(bed, "contacts restore --since 1h", "batches")
    for name in ["book.vcf", "book.csv"]:
        bed.use(bed.new_cluster())
        yield command(bed, f"contacts import {name}", "batches")


def file_rows(bed: Testbed, size: int, **options: Any) -> Rows:
    path = bed.folder / "photo"
    path.write_bytes(random.randbytes(size))
    bed.call("PUT", "maps/album", {"title": "Photos"})
    key = bed.run("file", "attach", "album", "photos", path).decode().strip()
    yield from everywhere(bed, "get a file", "files.get", key, **options)
    options |= {"once": True, "baseline": "get a file, HTTP"}
    yield from everywhere(bed, "attach a file", "files.attach", str(path), **options)


@feature(2_000)
def files(bed: Testbed) -> Rows:
    """The size is in kB."""
    yield from file_rows(bed, bed.size * 1_000)
    yield command(bed, "file prune --dry-run", "get a file, HTTP")


@feature(100)
def leases(bed: Testbed) -> Rows:
    retry("the voters", partial(bed.call, "PUT", "cluster/voters", {"voters": [bed.node.name]}))
    acquire = partial(bed.call, "POST", body={"holder": "a", "ttl": 300})
    retry("a lease", partial(acquire, "leases/first/acquire"))
    yield once("acquire", lambda: [acquire(f"leases/{key}/acquire") for key in keys(bed.size, "l")])
    yield Row("list", partial(bed.read, "leases", prefix="l"), count=bed.size)
    yield from everywhere(bed, "acquire and release", "lease", "job", flat=True)


@feature(1_000)
def redis(bed: Testbed) -> Rows:
    client = Redis(bed.node)

    def send(*texts: str) -> None:
        nonlocal client
        try:
            for commands in merge.batches([text.split() for text in texts]):
                client.pipeline(commands)
        except Exception:
            # The next row must not read the replies to this one.
            client = Redis(bed.node)
            raise

    def pipeline(template: str, baseline: str = "`SET {} value`") -> Row:
        return once(f"`{template}`", partial(send, *map(template.format, keys(bed.size))), baseline)

    def single(*texts: str) -> Rows:
        return (one(f"`{text}`", partial(send, text), f"`GET {FIRST}`") for text in texts)

    yield pipeline("SET {} value", "")
    yield from map(pipeline, ["GET {}", "EXPIRE {} 999", "INCR n", "HSET h {} value", "SADD s {}"])
    yield from map(pipeline, ["APPEND log {}", "PUBLISH news {}"])
    yield from single(f"GET {FIRST}", "DBSIZE", "SCAN 0", "KEYS h*", "SADD few a", "SINTER s few")
    yield from single("HLEN h", f"HGET h {FIRST}", "HINCRBY h n 1", "HRANDFIELD h", "EXISTS h")
    yield from single("SCARD s", "SRANDMEMBER s", "SSCAN s 0", "TYPE s", "EXPIRE s 999")
    for text in ["KEYS *", "HGETALL h", "SMEMBERS s"]:
        yield Row(f"`{text}`", partial(send, text), "`GET {}`")
    yield from map(pipeline, ["HDEL h {}", "DEL {}", "SPOP s"])
    yield from single(
        "HSET h a b", "SADD s a", "SISMEMBER s a", "SRANDMEMBER s 1", "SCAN 0 COUNT 10"
    )


def accept_jwts(bed: Testbed) -> Callable[[str], None]:
    """Restarts the node with an issuer. Returns a function that signs in as a user."""
    key = jwt.get_algorithm_by_name("ES256").to_jwk(KEY.public_key(), as_dict=True)
    (bed.folder / "keys").write_text(json.dumps({"keys": [key | {"kid": "1"}]}))
    bed.node.stop()
    bed.node.settings |= {"jwt_issuer": "login", "jwt_audience": "app", "jwt_write": "d/{sub}/"}
    bed.node.settings |= {"jwt_keys": bed.folder / "keys", "jwt_share": "d/*/lists/*/"}
    bed.node.start(env=ENVIRONMENT).wait_until_ready()
    bed.use(bed.node)
    return lambda user: bed.use(bed.node, sign(user))


def sign(user: str) -> str:
    claims = {"iss": "login", "aud": "app", "sub": user, "exp": int(time.time()) + 3_600}
    return jwt.encode(claims, KEY, "ES256", {"kid": "1"})


@feature(1_000)
def users(bed: Testbed) -> Rows:
    writes = orders(bed.size, "d/ann/")
    if program := shutil.which("couchdb"):
        peer = CouchDB(bed, program, KEY.public_key())
        peer.add_indexes(["due"])
        peer.sign_in(sign("ann"))
        yield once("CouchDB: a user's upload", partial(peer.write, writes))
        yield Row("CouchDB: download", peer.download)
        yield one("CouchDB: one more", lambda: peer.write(orders(1, f"d/ann/{uuid.uuid4()}")))
        peer.stop()
    sign_in = accept_jwts(bed)
    yield once("an admin's upload, no rules", partial(bed.merge, orders(bed.size, "e/")))
    bed.call("PUT", "schemas/d/", SCHEMA | {"x-indexes": ["due"]})
    sign_in("ann")
    yield once(
        "a user's upload, with rules", partial(bed.merge, writes), "an admin's upload, no rules"
    )
    download = partial(bed.read, "changes", prefix="d/ann/")
    yield Row("download", download, "CouchDB: download", bed.size)
    yield one(
        "one more", lambda: bed.merge(orders(1, f"d/ann/{uuid.uuid4()}")), "CouchDB: one more"
    )
    sign_in("bob")
    bed.merge(orders(10, "d/bob/"))
    yield one("download of another user", partial(bed.read, "changes", prefix="d/bob/"), count=10)
    bed.use(bed.node)
    yield command(bed, "users list", flat=True, once=False)
    yield command(bed, "users purge d/ann/ --yes", "an admin's upload, no rules")


@feature(1_000)
def folders(bed: Testbed) -> Rows:
    """The size is the number of members. A user follows a folder for each 200."""
    sign_in = accept_jwts(bed)
    guard, *guards = keys(1 + min(max(1, bed.size // 200), 50), "d/ann/lists/")
    members = dict.fromkeys([*keys(bed.size - 1, "sub:"), "sub:bob"], "write")
    sign_in("ann")
    yield once("share", partial(bed.call, "PUT", f"maps/{guard}", {"members": members}))
    bed.batch(
        [write("maps", "put", key, fields={"members": {"sub:bob": "read"}}) for key in guards]
    )
    bed.batch([each for key in [guard, *guards] for each in orders(10, f"{key}/")])
    path = f"maps/{guard}/00000000"
    yield one("the owner's get", partial(bed.call, "GET", path))

    def share() -> None:
        bed.merge(
            [write("maps", "patch", guard, patch={"members": {f"sub:{uuid.uuid4()}": "read"}})]
        )

    yield one("one more member", share, "the owner's get")
    sign_in("bob")
    yield one("a member's get", partial(bed.call, "GET", path), "the owner's get")
    yield one(
        "a member's patch", lambda: bed.call("PATCH", path, {"n": now_ms()}), "the owner's get"
    )
    sync = partial(bed.read, "changes", prefix=f"{guard}/", shares="true")
    yield one("a member's download", sync, "the owner's get", 10)
    device = open_copy(bed)
    device("open", {"collections": ["maps"]})
    follow = partial(device, "follow", [f"{key}/" for key in guards])
    yield once("a local copy follows folders", follow, count=10 * len(guards))
    yield Row("its sync without changes", partial(device, "flush"), "a member's download")
    device("close")


def open_copy(bed: Testbed) -> Callable[..., Any]:
    driver = bed.clients["JavaScript"]
    driver.connect(bed)
    return driver.call


@feature(1_000)
def copy(bed: Testbed) -> Rows:
    """A local copy in Node, in SQLite in memory."""
    yield from stored(bed, orders(bed.size))
    device = open_copy(bed)
    yield once("first sync", partial(device, "open", {"prefix": "d/"}), "sqlite3 inserts")
    yield one("sync without changes", partial(device, "flush"))
    yield once("list", partial(device, "list", {}), "sqlite3 reads", bed.size)
    yield once("add an index", partial(device, "index", ["due"]), "sqlite3 inserts")
    yield one("20 by date", partial(device, "list", {"order": "due", "limit": 20}), count=20)
    yield one("a save", partial(device, "save", 1))
    device("subscribe", {"order": "title"})
    yield one("a save beside a live query of all", partial(device, "save", 1), "a save")
    device("close")


@feature(100)
def offline(bed: Testbed) -> Rows:
    """Edits of a local copy without a network, and their upload."""
    bed.batch(orders(bed.size))
    device = open_copy(bed)
    device("open", {"prefix": "d/"})
    for operation, title in {
        "create": "new records",
        "save": "saves",
        "type": "saves of one field",
        "count": "counts of one counter",
        "add": "members of one set",
        "attach": "a fifth as many photos",
        "delete": "deletions",
    }.items():
        count = bed.size // 5 if operation == "attach" else bed.size
        yield once(title, partial(device, operation, count), "new records")
        yield once(f"{title}: upload", partial(device, "flush"), "new records: upload", 0)
    device("close")


@feature(2_000)
def replication(bed: Testbed) -> Rows:
    first, second = bed.node, bed.start(seed=bed.node.peer)
    second.token = first.token
    converge(second, 2)

    def start() -> None:
        second.start(env=ENVIRONMENT)
        converge(second, 2)

    def replicate() -> None:
        bed.batch(orders(bed.size))
        converge(first, 2)

    put = partial(bed.call, "PUT", "kv/key", "value")
    yield once("batches, until both have them", replicate)
    yield one("put", put)
    yield one("put, until both have it", partial(put, **{"Grapevine-Write-Concern": "2"}), "put")
    second.kill()
    yield once("start after a crash", start, "batches, until both have them")
    for title, count in {"one write": 1, "as many new writes": bed.size}.items():
        second.stop()
        bed.batch(orders(count, "e/"))
        yield once(f"start, and catch up on {title}", start, "batches, until both have them")


@feature(500)
def delay(bed: Testbed) -> Rows:
    """A line with a round trip of 20 ms. The dump has a twentieth of the size."""
    node, size = bed.node, bed.size
    few = values(size // 20)
    bed.use_slow_line(node)
    yield once("batches of the dump", partial(bed.batch, few))
    yield command(bed, "dump -o dump", "batches of the dump", by_wall=True)
    yield once("batches", partial(bed.batch, orders(size)))
    yield from everywhere(bed, "list", "maps.list", "d/", count=size, once=True, by_wall=True)
    yield from everywhere(bed, "download", "changes", "d/", count=size, once=True, by_wall=True)
    device = open_copy(bed)
    yield once("first sync of a copy", partial(device, "open", {}), "download, HTTP", by_wall=True)
    device("save", size // 20)
    yield once("upload of its saves", partial(device, "flush"), "batches of the dump", by_wall=True)
    device("attach", size // 100)
    yield once(
        "upload of its photos", partial(device, "flush"), "batches of the dump", by_wall=True
    )
    device("close")
    yield from file_rows(bed, size * 1_000, once=True, by_wall=True)
    yield command(bed, "map export rows.csv --prefix d/", "list, HTTP", by_wall=True)
    yield command(bed, "map import rows.csv --prefix e/", "batches", by_wall=True)
    yield command(bed, "map delete --prefix d/ --yes", "batches", by_wall=True)
    yield command(bed, "kv delete --prefix d/0 --yes", "batches of the dump", by_wall=True)
    bed.use_slow_line(bed.new_cluster())
    yield command(bed, "load dump", "batches of the dump", by_wall=True)


def shape(make: Callable[[int], list[Json]], per_request: int, bed: Testbed) -> Rows:
    writes = make(bed.size)
    collection = writes[0]["collection"]
    yield from stored(bed, writes, per_request)
    yield Row("list", partial(bed.read, collection), "sqlite3 reads", bed.size)
    yield from copied(bed)
    yield once("delete", partial(bed.batch, deletions(writes), per_request), "batches")
    yield first_page(bed, "list the emptied collection", collection)


def small_sets(count: int) -> list[Json]:
    return [write("sets", "put", key, members=["a", "b", "c"]) for key in keys(count)]


def documents(count: int) -> list[Json]:
    """Maps with 200 fields on three levels."""
    fields = {"parts": {name: order(1) for name in keys(40, "p")}}
    return [write("maps", "put", key, fields=fields) for key in keys(count)]


FEATURES |= {
    "records": (500, partial(shape, orders, 1_000)),
    "small-sets": (500, partial(shape, small_sets, 1_000)),
    "long-keys": (300, partial(shape, partial(orders, prefix="folder/" * 140), 1_000)),
    "large-values": (20, partial(shape, partial(values, size=200_000), 20)),
    "documents": (30, partial(shape, documents, 100)),
}
