#!/usr/bin/env python3
"""Records the files of a release in tests/data/releases/VERSION. Later builds must open them.

    tests/system/record_fixtures.py PROGRAM

Run it once for each release, on Linux, after `npm ci` in clients/javascript. Add each new kind of
data here. `tests/contract/releases.rs` and `tests/cli/dump.rs` read the folder, and so do
`releases.test.js` and `upgrade.test.js` of the JavaScript client.
"""

import gzip
import hashlib
import json
import shutil
import subprocess
import sys
import tempfile
import time
import uuid
from datetime import UTC, datetime
from pathlib import Path

from support.nodes import BOOK, ENVIRONMENT, JSON, Cluster, Node, new_secret, retry, sync_report
from support.sandbox import shell

ROOT = Path(__file__).resolve().parents[2]
# The files name the addresses of members. No test listens on this host.
HOST = "127.0.0.2"
TTL_S = 50 * 365 * 86_400
TEXT = {"Content-Type": "text/plain"}
VCARD = {"Content-Type": "text/vcard"}
# These fields of a response change with the time, or with the node that responds.
VOLATILE = {"node", "retention_s", "left_ms", "since", "until"}


def card(*lines):
    return "\r\n".join(["BEGIN:VCARD", "VERSION:3.0", *lines, "END:VCARD", ""])


def bearer(grant):
    return {"Authorization": f"Bearer {grant['token']}"}


def stable(value):
    if isinstance(value, dict):
        return {name: stable(item) for name, item in value.items() if name not in VOLATILE}
    return [stable(item) for item in value] if isinstance(value, list) else value


class Checks(list):
    """The requests that the tests send, with the responses that they expect."""

    def expect(self, method, path, body="", headers=None, **expected):
        if isinstance(body, dict):
            body = json.dumps(body)
            headers = JSON | (headers or {})
        check = {"method": method, "path": path, "headers": headers or {}, "body": body}
        check |= {"status": 200, "json": None, "contains": [], "lacks": []}
        self.append(check | {"needs_directory": False} | expected)

    def record(self, node, path, **more):
        """Expects the response that `node` gives now."""
        response = node.call("GET", path)
        if "json" in response.headers["Content-Type"]:
            assert response.json().get("items", True), f"{path} is empty"
            self.expect("GET", path, json=stable(response.json()), **more)
        else:
            self.expect("GET", path, contains=[response.body.decode()], **more)


def write_conflict(home, collection, key, patch):
    """An earlier edit that arrives later is a conflict."""
    now = time.time()
    now, earlier = (datetime.fromtimestamp(seconds, UTC).isoformat() for seconds in (now, now - 60))
    edit = {"id": str(uuid.uuid4()), "at": earlier, "collection": collection, "key": key}
    edit |= {"op": "patch", "patch": patch}
    home.call("POST", "/v1/merge", {"now": now, "edits": [edit]})


def write_record(home, name):
    path = f"/v1/maps/{name}-record"
    home.call("PUT", path, {"pump": {"state": "new", "note": "loud"}})
    home.call("PATCH", path, {"pump": {"state": "good", "note": None}, "owner": {"$replace": None}})
    write_conflict(home, "maps", f"{name}-record", {"pump": {"state": "leaks"}})


def record_import(home):
    """Imports a file. Returns the checks that it is recognized, and can be undone."""
    rows = "ID,Name,Phone\n1,Anna Berg,020 7946 0002\n"
    request = ("POST", "/v1/contacts/import", rows, {"Content-Type": "text/csv"})
    undo = f"/v1/imports/{home.call(*request).json()['import_id']}/undo"
    checks = Checks()
    checks.expect(*request, json={"unchanged": 1})
    checks.expect("POST", undo, json={"deleted": 1}, needs_directory=True)
    return checks


def write_contacts(home, name):
    contact = f"/v1/contacts/{name}"
    home.call(
        "PUT",
        contact,
        {
            "name_parts": {"family": "Nguyễn", "given": "Hoa", "additional": "Thị"},
            "nickname": name,
            "organization": "Harbour",
            "department": "Pilots",
            "title": "Mate",
            "birthday": "--12-10",
            "note": "Two\nlines",
            "address": "Pier 1",
            "groups": ["crew"],
            "phones": [{"id": "home", "label": "home", "number": "+44 20 7946 0000"}],
            "emails": [{"address": "hoa@example.org"}],
            "urls": [{"url": "https://example.org/"}],
            "addresses": [{"street": "1 Quay", "locality": "Hull", "country": "UK"}],
        },
    )
    photo = '<svg xmlns="http://www.w3.org/2000/svg"/>'
    home.call("PUT", f"{contact}/photo", photo, {"Content-Type": "image/svg+xml"})
    home.call("PATCH", contact, {"title": "Captain"})
    phone = {"id": "home", "label": "cabin", "number": "+44 20 7946 0000"}
    home.call("PATCH", contact, {"phones": [phone]})
    write_conflict(home, "contacts", name, {"title": "Cook"})
    raw = ["X-SHOE-SIZE:42", "item1.X-ABDATE:2001-02-03", "item1.X-ABLabel:Launch"]
    raw += ["TEL;TYPE=CELL,PREF:+44 20 7946 0001", "PHOTO;ENCODING=b;TYPE=GIF:R0lGODlhAQABAAAAADs="]
    person = card(f"UID:{name}-card", f"FN:Card {name}", *raw)
    home.call("PUT", f"{BOOK}{name}-card.vcf", person, VCARD)
    group = ["X-ADDRESSBOOKSERVER-KIND:group", f"X-ADDRESSBOOKSERVER-MEMBER:urn:uuid:{name}-card"]
    group = card(f"UID:{name}-group", f"FN:Group {name}", *group)
    home.call("PUT", f"{BOOK}{name}-group.vcf", group, VCARD)
    for other in "deleted", "duplicate", "original":
        home.call("PUT", f"{contact}-{other}", {"name": f"{other} {name}", "groups": [other]})
    home.call("DELETE", f"{contact}-deleted")
    home.call("POST", f"{contact}-original/merge/{name}-duplicate")


def write_all(cluster, name, later):
    """Writes every kind of data under keys that begin with `name`. Returns the paths to read, and
    adds requests that depend on hidden state to `later`."""
    home, ship = cluster.nodes
    write_contacts(home, name)
    write_record(home, name)
    kv = f"/v1/kv/{name}"
    counter = f"/v1/counters/{name}"
    topic = f"/v1/topics/{name}"
    home.call("PUT", kv, f"value of {name}", TEXT)
    home.call("PUT", f"{kv}-long", "long " * 700, TEXT)
    home.call("PUT", f"{kv}-expiring?ttl={TTL_S}", "soon", TEXT)
    home.call("PUT", f"{kv}-deleted", "gone", TEXT)
    home.call("DELETE", f"{kv}-deleted")
    later.expect("GET", f"{kv}-deleted", status=404)
    home.call("PUT", f"/v1/maps/{name}?ttl={TTL_S}", {"a": {"b": [1]}, "c": {"$base64": "AP8="}})
    home.call("PATCH", f"/v1/sets/{name}", {"add": ["a", "b", {"$base64": "AP8="}]})
    home.call("PATCH", f"/v1/sets/{name}", {"remove": ["a"]})
    home.call("PUT", topic, {"retain_count": 10, "retain_seconds": None})
    home.call("POST", f"{counter}/increment", {"by": 1000})
    home.call("POST", f"{counter}/reset")
    home.call("POST", f"{counter}-expiring/increment?ttl={TTL_S}", {"by": 7})
    # Its clean-up is a later write, so it has a key that the check of the changes allows.
    deleted_counter = f"/v1/counters/deleted-{name[0]}"
    home.call("POST", f"{deleted_counter}/increment", {"by": 7})
    home.call("DELETE", deleted_counter)
    for node in home, ship:
        node.call("POST", f"{kv}-number/increment", {"by": 2})
        count = {"collection": "maps", "key": name, "op": "increment", "field": "visits", "by": 3}
        node.call("POST", "/v1/batch", {"writes": [count]})
        node.call("POST", f"{counter}/increment", {"by": -1})
        node.call("POST", f"{topic}/messages", {"author": node.name, "body": "hello"})
    external_count = ("PUT", f"{counter}/tallies/kiosk", {"value": 40})
    home.call(*external_count)
    later.expect(*external_count)

    lease = f"/v1/leases/{name}"
    token = home.call("POST", f"{lease}/acquire", {"holder": "worker", "ttl": 3600}).json()["token"]
    fence = {"Grapevine-Lease": name, "Grapevine-Fencing-Token": str(token)}
    home.call("PUT", f"{kv}-fenced", "page 7", TEXT | fence)
    later.expect("PUT", f"{kv}-fenced", "page 8", TEXT, status=409)
    renewed = {"json": {"holder": "worker", "token": token}, "needs_directory": True}
    later.expect("POST", f"{lease}/renew", {"token": token}, **renewed)

    rights = [{"role": "read", "collection": kind, "prefix": name} for kind in ("maps", "kv")]
    draft = {"name": name, "rights": rights, "expires_in": 86_400}
    confirmed, suspended, revoked = (home.call("POST", "/v1/tokens", draft).json() for _ in "123")
    home.call("DELETE", f"/v1/tokens/{revoked['id']}")
    cluster.token = home.call("POST", "/v1/tokens/revoke-all", {"keep": []}).json()["token"]
    home.token = ship.token = cluster.token
    home.call("POST", f"/v1/tokens/{confirmed['id']}/confirm")
    # The next call suspends this token again.
    valid = 200 if name == "logged" else 401
    for grant, status in (confirmed, valid), (suspended, 401), (revoked, 401):
        later.expect("GET", kv, "", bearer(grant), status=status)
    cluster.converge()

    count = ("POST", f"{counter}/increment", {"by": 5}, {"Idempotency-Key": "order-1"})
    home.call(*count)
    # An idempotency key belongs to its access token, and only the last admin token stays valid.
    if name == "logged":
        later.expect(*count)
    later.expect("GET", counter, json={"value": 43})
    cluster.converge()
    return [
        *(f"{kv}{suffix}" for suffix in ("", "-long", "-expiring", "-number", "-fenced")),
        *(f"/v1/contacts/{name}{suffix}" for suffix in ("/photo", "/conflicts")),
        *(f"/v1/maps/{name}", f"/v1/sets/{name}/members", topic, f"{topic}/messages"),
        *(f"/v1/maps/{name}-record{suffix}" for suffix in ("", "/conflicts")),
        *(counter, f"{counter}-expiring", f"{counter}/tallies"),
    ]


def record_users(cluster, checks, later):
    """Writes a schema, records with a file, a quota and a block. Returns the users' tokens."""
    home = cluster.nodes[0]
    fields = {"rank": {"type": "integer"}, "approved": {"readOnly": True}}
    fields |= {stamp: {"x-stamp": stamp} for stamp in ("creator", "editor")}
    home.call("PUT", "/v1/schemas/orders%2F", {"properties": fields, "x-indexes": ["rank"]})
    home.call("PUT", "/v1/schemas/lists%2F*", {"required": ["title"]})
    rights = [{"role": "write", "prefix": prefix} for prefix in ("orders/", "full/", "lists/")]
    drafts = ({"name": name, "rights": rights} for name in ("ann", "eve"))
    ann, eve = (home.call("POST", "/v1/tokens", draft).json() for draft in drafts)
    cluster.converge()
    order, file_id, content = "/v1/maps/orders%2F1", str(uuid.uuid4()), b"a manual"
    key = f"orders/1/~files/{file_id}"
    file = {"file": key, "size": len(content), "type": "text/plain", "name": "manual.txt"}
    file["sha256"] = hashlib.sha256(content).hexdigest()
    binary = {"Content-Type": "application/octet-stream"}
    home.call("PUT", f"/v1/kv/{key.replace('/', '%2F')}%2F000000", content, binary)
    home.call("PUT", order, {"rank": 10, "files": {file_id: file}}, bearer(eve))
    home.call("PATCH", order, {"approved": True})
    home.call("PUT", "/v1/maps/orders%2F2", {"rank": 9}, bearer(ann))
    home.call("PUT", "/v1/admin/users/quota", {"prefix": "full/", "bytes": 1})
    home.call("PUT", "/v1/admin/users/block", {"user": eve["id"], "blocked": True})
    cluster.converge()
    by_rank = "/v1/maps?prefix=orders/&order=rank"
    retry("the index", lambda: home.call("GET", by_rank))
    checks.expect("GET", by_rank, json={"items": [{"key": "orders/2"}, {"key": "orders/1"}]})
    for path in "/v1/schemas/orders%2F", order, f"/v1/files/{key}":
        checks.record(home, path)
    later.expect("GET", order, "", bearer(eve), status=401)
    later.expect("PUT", "/v1/maps/full%2F1", {"a": 1}, bearer(ann), status=403, contains=["quota"])
    for field in "rank", "approved":
        later.expect("PATCH", order, {field: False}, bearer(ann), status=422, contains=[field])
    for key, status in ("lists%2F1", 422), ("lists%2F1%2Fitem", 201):
        later.expect("PUT", f"/v1/maps/{key}", {"done": True}, bearer(ann), status=status)
    later.expect("PATCH", order, {"rank": 8}, bearer(ann))
    later.expect("GET", order, json={"creator": "eve", "editor": "ann", "approved": True})
    later.expect("GET", by_rank, json={"items": [{"key": "orders/1"}, {"key": "orders/2"}]})
    return ann, eve


def record_leaves(home, checks):
    """Lets three leaves join, and locks the first out. Returns the others. The last has a scope."""
    scope = {"read": ["logged"], "write": ["{name}/"]}
    leaves = []
    for name, status, draft in ("stolen", 401, {}), ("shop", 200, {}), ("kiosk", 200, scope):
        settings = {"http": f"{HOST}:0", "peer": f"{HOST}:0", "join": home.invite_leaves(**draft)}
        leaf = Node(home.program, home.data.parent, name, **settings)
        leaves.append(leaf)
        try:
            leaf.start(env=ENVIRONMENT).wait_until_ready()
            grant = home.call("POST", "/v1/tokens", {"role": "write", "leaf": name}).json()
            leaf.token = grant["token"]
            retry("the leaf's data", lambda leaf=leaf: leaf.call("GET", "/v1/kv/logged"))
            if draft:
                record_added_prefix(home, leaf, checks)
        finally:
            leaf.kill()
        checks.expect("GET", "/v1/kv/logged", "", bearer(grant), status=status)
        if draft:
            checks.expect("GET", "/v1/kv/flushed", "", bearer(grant), status=403)
    home.call("DELETE", "/v1/cluster/members/stolen?revoke=true")
    return leaves[1:]


def record_added_prefix(home, leaf, checks):
    """Gives a running leaf with a scope one more write prefix, and writes under it."""
    home.call("POST", "/v1/cluster/scopes", {"leaf": leaf.name, "write": ["points/{name}/"]})
    grant = home.call("POST", "/v1/tokens", {"role": "write", "leaf": leaf.name}).json()
    path = f"/v1/kv/points%2F{leaf.name}%2Fann"
    retry("the new prefix", lambda: leaf.call("PUT", path, "ten", TEXT | bearer(grant)))
    retry("the leaf's write", lambda: home.call("GET", path))
    checks.expect("GET", path, "", bearer(grant), contains=["ten"])


def record_unsent_write(leaf):
    """Writes on a leaf while no hub runs."""
    try:
        leaf.start(env=ENVIRONMENT).wait_until_ready()
        leaf.call("PUT", f"/v1/kv/{leaf.name}%2Funsent", "sale", TEXT)
    finally:
        leaf.kill()


def record_backup(home, checks):
    """Returns a backup, which the node remembers as its last one."""
    retry("all data", lambda: not home.call("GET", "/v1/backup/status").json()["problem"])
    backup = home.call("GET", "/v1/backup").body
    home.call("POST", "/v1/backup/confirm")
    lines = home.call("GET", "/metrics").body.decode().splitlines()
    (metric,) = (line for line in lines if line.startswith("grapevine_backup_timestamp_seconds"))
    checks.expect("GET", "/metrics", contains=[metric.removesuffix(".0")], needs_directory=True)
    return backup


def record_clients(home, later):
    """Saves what clients keep, and then makes the writes that they have not seen."""
    _, position = home.changes()
    sync_token = home.call("REPORT", BOOK, sync_report("")).sync_token()
    written = home.call("PUT", "/v1/contacts/unseen", {"name": "Unseen"})
    session = {"Grapevine-Token": written.headers["Grapevine-Token"]}
    later.expect("GET", "/v1/contacts/unseen", "", session, json={"name": "Unseen"})
    news = {"contains": ["unseen"], "lacks": ["flushed"]}
    later.expect("GET", f"/v1/changes?since={position}", **news)
    later.expect("REPORT", BOOK, sync_report(sync_token), status=207, **news)


def record_offline_edits(home, later):
    """Returns the database of a JavaScript client with edits that wait."""
    script = ROOT / "clients/javascript/tests/record_copy.js"
    command = ["node", script, f"http://{home.http}", home.token]
    copy = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout
    request = json.loads(copy)["request"]
    results = [{"id": edit["id"], "status": "applied"} for edit in request["edits"]]
    later.expect("POST", "/v1/merge", request, json={"results": results})
    later.expect("GET", "/v1/contacts/logged", json={"nickname": "offline", "title": "Captain"})
    later.expect("GET", "/v1/kv/logged", contains=["offline"])
    later.expect("GET", "/v1/counters/logged", json={"value": 50})
    later.expect("GET", "/v1/maps/logged", json={"visits": 6, "offline": True})
    later.expect("GET", "/v1/sets/logged/members/b", status=404)
    return copy


def record_unsent_work(program):
    """Returns the rows of a JavaScript client with refused edits, a photo and a draft."""
    command = ["node", ROOT / "clients/javascript/tests/record_work.js"]
    environment = ENVIRONMENT | {"GRAPEVINE": program}
    return subprocess.check_output(command, env=environment, text=True)


def record_hint(home, later):
    """Writes a key of a partition whose only replica is down."""
    for number in range(100):
        path = f"/v1/kv/hinted-{number}"
        if home.send("PUT", path, "hint", TEXT | {"Grapevine-Write-Concern": "any"}).status == 202:
            return later.expect("GET", path, contains=["hint"])
    raise AssertionError("no write became a hint")


def record(cluster, program, folder, is_sharded):
    home, ship = cluster.nodes
    checks = Checks()
    later = Checks()
    cluster.start(program, ["home"], 1 if is_sharded else None)
    # A clean stop moves the first half to data.redb. The second half stays in the write-ahead log.
    paths = write_all(cluster, "flushed", later)
    users = record_users(cluster, checks, later)
    for node in cluster.nodes:
        node.stop()
        cluster.start_node(node, program)
    cluster.converge()
    paths += write_all(cluster, "logged", later)
    for user in users:
        home.call("POST", f"/v1/tokens/{user['id']}/confirm")
    home.call("POST", "/v1/cluster/invitations", {"kind": "hub", "name": "depot"})
    later += record_import(home)
    record_clients(home, later)
    cluster.converge()
    leaves = [] if is_sharded else record_leaves(home, checks)
    contacts = home.call("GET", "/v1/contacts").json()["items"]
    paths += [f"/v1/contacts/{contact['id']}/card" for contact in contacts if contact["photo"]]
    paths += [
        f"/v1/{path}" for path in ("contacts", "contacts?q=nguyen", "contacts/summary", "trash")
    ]
    paths += ["/v1/counters", "/v1/cluster/invitations"]
    for path in [*paths, "/v1/kv?prefix=flushed", "/v1/kv?prefix=logged", "/v1/tokens"]:
        checks.record(home, path)
    for name in "flushed", "logged":
        checks.record(home, f"/v1/contacts/{name}/history", needs_directory=True)
        checks.expect("GET", f"{BOOK}{name}-group.vcf", contains=[f"urn:uuid:{name}-card"])
    checks.expect("GET", "/v1/cluster", contains=['"name":"home"', '"name":"ship"'])
    used = {"lacks": ['"token":1,', '"token":2,'], "needs_directory": True}
    later.expect("POST", "/v1/leases/new/acquire", {"holder": "worker"}, **used)
    copy = record_offline_edits(home, later)

    folder.mkdir()
    if not is_sharded:
        (folder.parent / "local_copy.json").write_text(copy)
        (folder / "backup").write_bytes(record_backup(home, checks))
        (folder / "bundle").write_bytes(home.call("POST", "/v1/bundle/export", {}).body)
        dump = [program, "dump", "--node", home.http, "--output", folder / "dump"]
        subprocess.run(dump, check=True, env=ENVIRONMENT | {"GRAPEVINE_TOKEN": home.token})
    ship.kill()
    if is_sharded:
        record_hint(home, later)
    home.kill()
    for leaf in leaves:
        record_unsent_write(leaf)
    kept = cluster.nodes if is_sharded else [home]

    def stored(file):
        return b"".join((node.data / file).read_bytes() for node in kept)

    assert b"value of flushed" in stored("data.redb")
    assert b"value of logged" in stored("wal.log") and b"value of logged" not in stored("data.redb")
    for node in kept + leaves:
        for file in node.data.rglob("*"):
            # The reserve has no content.
            if file.is_file() and file.name != "reserve":
                packed = folder / node.name / f"{file.relative_to(node.data)}.gz"
                packed.parent.mkdir(parents=True, exist_ok=True)
                packed.write_bytes(gzip.compress(file.read_bytes(), mtime=0))
    head = {"unix_ms": time.time_ns() // 10**6, "cluster": cluster.name}
    head = json.dumps(head | {"admin_token": cluster.token}).removesuffix("}")
    lines = ",\n".join(json.dumps(check, ensure_ascii=False) for check in checks + later)
    (folder / "checks.json").write_text(f'{head}, "checks": [\n{lines}\n]}}\n')


def main():
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    program = sys.argv[1]
    version = shell(f"'{program}' --version").split()[1]
    release = ROOT / "tests/data/releases" / version
    if release.exists():
        sys.exit(f"{release} exists, and the files of a release never change")
    with tempfile.TemporaryDirectory() as scratch:
        recorded = Path(scratch, "release")
        recorded.mkdir()
        secret = new_secret(program, recorded / "secret")
        for name in "replicated", "sharded":
            with Cluster(Path(scratch, name), ["home", "ship"], secret, HOST) as cluster:
                record(cluster, program, recorded / name, name == "sharded")
        (recorded / "unsent_work.json").write_text(record_unsent_work(program))
        shutil.copytree(recorded, release)
    print(f"recorded {release}")


if __name__ == "__main__":
    main()
