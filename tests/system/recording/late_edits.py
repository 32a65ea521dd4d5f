"""Records a hub and two forgotten leaves, with data whose meaning shows only in a later merge.

`releases/test_late_edits.py` reads the files. The checks give the results of the merge rules, also
where the recorded release has given others.
"""

import time
import uuid
from pathlib import Path
from typing import Any

from recording.data import TEXT
from recording.fleet import SEED
from support.homes import FREE_PORTS, Home
from support.nodes import Node, retry
from support.recordings import Checks, pack

GUARD = "users/ann/lists/7"
# The keys of the login need not be reachable, because no request has a JWT.
SHARING = {
    "jwt_issuer": "login",
    "jwt_audience": "app",
    "jwt_keys": "https://127.0.0.1:1/keys",
    "jwt_write": "users/{sub}/",
    "jwt_share": "users/*/lists/*/",
}


def join(office: Home, leaf: Home) -> Node:
    invitation = office.run("cluster", "invite", "--leaf", leaf.node.name, SEED)
    node = leaf.serve(join=invitation.strip(), **FREE_PORTS)
    node.wait_until_ready()
    return node


def record_rejoin(office: Home, ship: Home) -> Checks:
    """Lets the ship rejoin with edits from before a collected deletion, and kills it. Returns what
    it showed."""
    hub = office.serve(remember_deletions_s="1")
    hub.wait_until_ready()
    hub.call("PUT", "/v1/contacts/ada", {"name": "Ada", "title": "Cook"})
    node = join(office, ship)
    retry("the contact", lambda: node.call("GET", "/v1/contacts/ada"))
    hub.stop()
    node.call("PUT", "/v1/kv/course", "north", TEXT)
    node.call("PATCH", "/v1/contacts/ada", {"title": "Captain"})
    node.stop()

    hub = office.serve(remember_deletions_s="1")
    office.run("cluster", "forget", "ship", "--yes")
    hub.call("PATCH", "/v1/contacts/ada", {"title": None})
    hub.call("DELETE", "/v1/kv/course")
    collected = b"grapevine_collection_remembered_entities 0"
    retry("the collection", lambda: collected in hub.call("GET", "/metrics").body)
    node = ship.serve(**FREE_PORTS)
    retry("the put", lambda: hub.call("GET", "/v1/kv/course"))
    retry("the title", lambda: hub.call("GET", "/v1/contacts/ada").json()["title"] == "Captain")
    checks = Checks()
    for path in "/v1/kv?prefix=course", "/v1/contacts/ada":
        checks.record(node, path)
    node.kill()
    hub.stop()
    return checks


def offline_patch(hub: Node, key: str, patch: dict[str, Any]) -> dict[str, Any]:
    """Returns the request of a device that reads the map now, and patches it a moment later."""
    read = hub.call("GET", f"/v1/maps/{key.replace('/', '%2F')}")
    now = time.time_ns() // 10**6
    edit = {"id": str(uuid.uuid4()), "at": now, "collection": "maps", "key": key, "op": "patch"}
    edit |= {"patch": patch, "creates": [], "version": read.headers["Grapevine-Version"]}
    return {"now": now, "edits": [edit]}


def record_maps(hub: Node, checks: Checks) -> None:
    """Writes a guard with a hidden revocation, and removes the last field of a map."""
    guard = f"/v1/maps/{GUARD.replace('/', '%2F')}"
    hub.call("PUT", guard, {"members": {"sub:bob": "write"}})
    share = offline_patch(hub, GUARD, {"members": {"sub:bob": "read"}})
    hub.call("PATCH", guard, {"members": {"sub:bob": "none"}})
    hub.call("POST", "/v1/merge", share)
    assert hub.call("GET", f"{guard}/conflicts").json()["items"]
    checks.expect("GET", guard, json={"members": {"sub:bob": "none"}})

    hub.call("PUT", "/v1/maps/drinks", {"tea": 1})
    coffee = offline_patch(hub, "drinks", {"coffee": 2})
    hub.call("PATCH", "/v1/maps/drinks", {"tea": None})
    checks.expect("GET", "/v1/maps/drinks", status=404)
    checks.expect("POST", "/v1/merge", coffee)
    checks.expect("GET", "/v1/maps/drinks", json={"coffee": 2})


def record_late_edits(program: Path, scratch: Path, folder: Path) -> None:
    folder.mkdir()
    (scratch := scratch / folder.name).mkdir()
    with (
        Home(program, scratch / "office") as office,
        Home(program, scratch / "ship") as ship,
        Home(program, scratch / "shop") as shop,
    ):
        office.run("init", "--name=office")
        ship_checks = record_rejoin(office, ship)

        hub = office.serve()
        node = join(office, shop)
        shop.run("counter", "incr", "sales", "100")
        retry("the sales", lambda: hub.call("GET", "/v1/counters/sales").json()["value"] == 100)
        hub.stop()
        shop.run("counter", "incr", "sales", "1")
        node.stop()

        hub = office.serve(**SHARING)
        checks = Checks()
        office.run("cluster", "forget", "shop", "--yes")
        hub.call("POST", "/v1/counters/sales/reset")
        hub.call("PUT", "/v1/counters/visits/tallies/kiosk", {"value": 4711})
        hub.call("DELETE", "/v1/counters/visits")
        checks.expect("PUT", "/v1/counters/visits/tallies/kiosk", {"value": 4712})
        checks.expect("GET", "/v1/counters/visits", json={"value": 1})
        record_maps(hub, checks)
        hub.stop()
    for home in office, ship, shop:
        pack(home.setup, folder / home.node.name / "setup")
        pack(home.data, folder / home.node.name / "data")
    checks.save(folder, settings=SHARING, ship_checks=ship_checks)
