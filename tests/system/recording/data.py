"""Writes every kind of data to a cluster. Add each new kind here."""

import hashlib
import time
import uuid
from datetime import UTC, datetime
from typing import Any

from support.nodes import BOOK, Cluster, Node, retry
from support.recordings import Checks

TTL_S = 50 * 365 * 86_400
TEXT = {"Content-Type": "text/plain"}
VCARD = {"Content-Type": "text/vcard"}


def card(*lines: str) -> str:
    return "\r\n".join(["BEGIN:VCARD", "VERSION:3.0", *lines, "END:VCARD", ""])


def bearer(grant: dict[str, Any]) -> dict[str, str]:
    return {"Authorization": f"Bearer {grant['token']}"}


def write_conflict(home: Node, collection: str, key: str, patch: dict[str, Any]) -> None:
    """An earlier edit that arrives later is a conflict."""
    now = time.time()
    now, earlier = (datetime.fromtimestamp(seconds, UTC).isoformat() for seconds in (now, now - 60))
    edit = {"id": str(uuid.uuid4()), "at": earlier, "collection": collection, "key": key}
    edit |= {"op": "patch", "patch": patch}
    home.call("POST", "/v1/merge", {"now": now, "edits": [edit]})


def write_record(home: Node, name: str) -> None:
    path = f"/v1/maps/{name}-record"
    home.call("PUT", path, {"pump": {"state": "new", "note": "loud"}})
    home.call("PATCH", path, {"pump": {"state": "good", "note": None}, "owner": {"$replace": None}})
    write_conflict(home, "maps", f"{name}-record", {"pump": {"state": "leaks"}})


def record_import(home: Node) -> Checks:
    """Imports a file. Returns the checks that it is recognized, and can be undone."""
    rows = "ID,Name,Phone\n1,Anna Berg,020 7946 0002\n"
    request = ("POST", "/v1/contacts/import", rows, {"Content-Type": "text/csv"})
    undo = f"/v1/imports/{home.call(*request).json()['import_id']}/undo"
    checks = Checks()
    checks.expect(*request, json={"unchanged": 1})
    checks.expect("POST", undo, json={"deleted": 1}, needs_directory=True)
    return checks


def write_contacts(home: Node, name: str) -> None:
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


def write_all(cluster: Cluster, name: str, later: Checks) -> list[str]:
    """Writes every kind of data under keys that begin with `name`. Returns the paths to read, and
    adds requests that depend on hidden state to `later`."""
    home, ship = cluster.nodes[:2]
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

    rights = [{"role": "read", "collection": kind, "prefix": f"{name}*"} for kind in ("maps", "kv")]
    draft = {"name": name, "rights": rights, "expires_in": 86_400}
    confirmed, suspended, revoked = (home.call("POST", "/v1/tokens", draft).json() for _ in "123")
    home.call("DELETE", f"/v1/tokens/{revoked['id']}")
    cluster.token = home.call("POST", "/v1/tokens/revoke-all", {"keep": []}).json()["token"]
    for node in cluster.nodes:
        node.token = cluster.token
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


def record_users(cluster: Cluster, checks: Checks, later: Checks) -> list[dict[str, Any]]:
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
    return [ann, eve]
