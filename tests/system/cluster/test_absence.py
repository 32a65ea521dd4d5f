"""Members that are away for longer than deletions are remembered, as real processes."""

import time
import uuid
import zlib
from datetime import datetime

import pytest

from support.nodes import ENVIRONMENT, Refused, eventually, retry
from support.shops import invite, own_token, restart_with_clock

DAY_S = 86_400
IMPATIENT = {"max_offline_s": 10, "remember_deletions_s": 1}


@pytest.fixture
def start_leaf(start_node):
    def start(hub, name, *scope, **settings):
        leaf = start_node(name, join=invite(hub, name, *scope), **settings)
        leaf.token = own_token(leaf)
        return leaf

    return start


def converge(*nodes):
    path = "/v1/cluster/convergence?wait=5s&live=true"
    retry("the links", lambda: len(nodes[0].alive()) == len(nodes), 90)
    for node in nodes:
        retry("the rejoin", lambda node=node: "rejoin" not in str(node.status()["warnings"]), 90)
        retry("convergence", lambda node=node: node.call("GET", path), 90)


def holds(hub):
    """Returns for each absent member whether deletions are still held for it."""
    members = hub.status()["members"]
    return {member["name"]: member["absence"]["held"] for member in members if member["absence"]}


def value(node, path):
    response = node.send("GET", f"/v1/{path}")
    return None if response.status == 404 else response.json()


def write_many(node, operation, keys):
    extra = {"text": "1"} if operation == "put" else {}
    writes = [{"collection": "kv", "op": operation, "key": key} | extra for key in keys]
    node.call("POST", "/v1/batch", {"writes": writes})


def wait_for_a_clean_up(hub):
    """Returns when the hub has removed a value that expires now, so it has also done all else."""
    size = 100_000

    def is_retained():
        metrics = hub.call("GET", "/metrics").body.decode()
        return float(metrics.split("\ngrapevine_expired_retained_bytes ")[1].split()[0]) >= size

    hub.call("PUT", "/v1/kv/expired?ttl=1ms", "1" * size)
    # It takes a round to find the value, and another to remove it.
    for expected in (True, False):
        eventually(is_retained, expected, 180)


def set_silence(hub, replicas, seconds):
    """Only running time evicts, and no clock can move it. So this writes what the hub measures."""
    duration = b"\xfc" + seconds.to_bytes(4, "little") + b"\0"
    entries = [b"\x10" + uuid.UUID(replica).bytes + 2 * duration for replica in replicas]
    content = bytes([1, len(entries)]) + b"".join(entries)
    (hub.data / "silence").write_bytes(content + zlib.crc32(content).to_bytes(4, "big"))


def write_before(node, folder):
    node.call("POST", f"/v1/counters/{folder}visits/increment", {"by": 100})
    node.call("PUT", f"/v1/kv/{folder}note", "1")
    node.call("PUT", f"/v1/maps/{folder}order", {"item": "tea", "count": 1})
    node.call("PUT", f"/v1/kv/{folder}unchanged", "1")


def edit_away(node, folder):
    node.call("POST", f"/v1/counters/{folder}visits/increment", {"by": 1})
    node.call("PUT", f"/v1/kv/{folder}note", "2")
    node.call("PATCH", f"/v1/maps/{folder}order", {"count": 2})
    node.call("PUT", f"/v1/kv/{folder}new", "3")


def count_sale(node, folder):
    key = {"Idempotency-Key": f"{folder}sale"}
    node.call("POST", f"/v1/counters/{folder}sales/increment", {"by": 250}, key)


def add_to_numbers(node, by):
    writes = [
        {"collection": "counters", "key": "reset"},
        {"collection": "counters", "key": "deleted"},
        {"collection": "kv", "key": "number"},
        {"collection": "maps", "key": "stock", "field": "tea"},
    ]
    increment = {"op": "increment", "by": by}
    node.call("POST", "/v1/batch", {"writes": [write | increment for write in writes]})


def delete_later(hub, folder):
    hub.call("POST", f"/v1/counters/{folder}visits/reset")
    for path in ("kv/{}note", "maps/{}order", "kv/{}unchanged"):
        hub.call("DELETE", f"/v1/{path.format(folder)}")


def results(node, folder):
    found = {key: value(node, f"kv/{folder}{key}") for key in ("note", "unchanged", "new")}
    visits = value(node, f"counters/{folder}visits")["value"]
    return found | {"visits": visits, "order": value(node, f"maps/{folder}order")}


AS_AFTER_A_DAY = {"note": None, "unchanged": None, "new": 3, "visits": 1, "order": None}


def test_a_ship_and_a_clinic_merge_after_a_year_as_after_a_day(start_hub, start_leaf):
    hub = start_hub()
    ship = start_leaf(hub, "ship")
    clinic = start_leaf(hub, "clinic", "--write", "{name}/")
    leaves = {"ship/": ship, "clinic/": clinic}
    contact = "contacts/" + hub.call("POST", "/v1/contacts", {"name": "Ada"}).json()["id"]
    for folder, leaf in leaves.items():
        write_before(leaf, folder)
    converge(hub, ship, clinic)
    replicas = [leaf.status()["node"]["replica"] for leaf in leaves.values()]
    hub.stop()
    ship.call("PATCH", f"/v1/{contact}", {"title": "Captain"})
    for folder, leaf in leaves.items():
        edit_away(leaf, folder)
        count_sale(leaf, folder)
        leaf.kill()
    hub.start(env=ENVIRONMENT)
    hub.call("DELETE", f"/v1/{contact}")
    for folder, leaf in leaves.items():
        delete_later(hub, folder)
        count_sale(hub.with_token(leaf.token), folder)
    hub.stop()

    set_silence(hub, replicas, 30 * DAY_S)
    restart_with_clock(hub, 31 * DAY_S)
    eventually(lambda: holds(hub), {"ship": True, "clinic": True}, 90)
    hub.call("PUT", "/v1/kv/later", "1")
    hub.stop()
    restart_with_clock(hub, 365 * DAY_S)
    wait_for_a_clean_up(hub)
    assert "absent: clinic, ship" in hub.run("cluster", "status")
    assert "absent and were left out: clinic, ship" in hub.run("cluster", "wait")

    for leaf in leaves.values():
        restart_with_clock(leaf, 365 * DAY_S)
    converge(hub, ship, clinic)
    for folder, leaf in leaves.items():
        for node in (hub, leaf):
            eventually(lambda node=node, folder=folder: results(node, folder), AS_AFTER_A_DAY)
        eventually(lambda folder=folder: value(hub, f"counters/{folder}sales")["value"], 250)
    revived = value(hub, contact)
    assert (revived["name"], revived["title"]) == ("Ada", "Captain")
    eventually(lambda: holds(hub), {})


def test_no_file_is_pruned_until_an_absent_member_is_forgotten(start_hub, start_leaf):
    hub = start_hub(**IMPATIENT)
    ship = start_leaf(hub, "ship", **IMPATIENT)
    converge(hub, ship)
    ship.kill()
    hub.call("PUT", f"/v1/kv/order/~files/{uuid.uuid4()}/000000", "abc")
    eventually(lambda: holds(hub), {"ship": True}, 90)
    prune = ("POST", "/v1/admin/files/prune", {"older_than": 0})
    response = hub.send(*prune)
    assert response.status == 504 and "ship" in response.json()["detail"]
    hub.run("cluster", "forget", "ship", "--yes")
    eventually(lambda: hub.call(*prune).json()["files"], 1)


def test_only_two_results_differ_after_the_hold_has_ended(start_hub, start_leaf):
    settings = IMPATIENT | {"remember_deletions_mib": 1, "max_clock_skew_ms": 1_000}
    hub = start_hub(**settings)
    ship = start_leaf(hub, "ship", **settings)
    shop = start_leaf(hub, "shop", **settings)
    add_to_numbers(shop, 100)
    contact = "contacts/" + hub.call("POST", "/v1/contacts", {"name": "Ada"}).json()["id"]
    write_before(ship, "")
    ship.call("PATCH", "/v1/sets/crew", {"add": ["ann"]})
    ship.call("PUT", "/v1/counters/door/tallies/east", {"value": 5})
    converge(hub, ship, shop)
    ship.call("PUT", "/v1/kv/session?ttl=20s", "1")
    converge(hub, ship, shop)
    hub.stop()
    add_to_numbers(shop, 1)
    shop.kill()
    ship.call("PATCH", "/v1/kv/session?ttl=1d")
    edit_away(ship, "")
    ship.call("PATCH", f"/v1/{contact}", {"title": "Captain"})
    ship.call("PATCH", "/v1/sets/crew", {"add": ["bob"]})
    ship.call("PUT", "/v1/counters/door/tallies/east", {"value": 6})
    ship.kill()
    hub.start(env=ENVIRONMENT)
    delete_later(hub, "")
    for path in (contact, "sets/crew", "counters/door"):
        hub.call("DELETE", f"/v1/{path}")
    hub.run("cluster", "forget", "shop", "--yes")
    hub.call("POST", "/v1/counters/reset/reset")
    for path in ("counters/deleted", "kv/number", "maps/stock"):
        hub.call("DELETE", f"/v1/{path}")
    eventually(lambda: holds(hub), {"ship": True})
    metric = b'grapevine_peer_absent{peer="ship",hold="active"} 1'
    eventually(lambda: metric in hub.call("GET", "/metrics").body, True)

    # These deletions take more than an eighth of `remember_deletions_mib`.
    keys = [f"bulk/{number}" for number in range(600)]
    write_many(hub, "put", keys)
    write_many(hub, "delete", keys)
    eventually(lambda: holds(hub), {"ship": False})
    eventually(lambda: "the hold has ended: ship" in hub.run("cluster", "status"), True)
    eventually(lambda: value(hub, "kv/session"), None)
    wait_for_a_clean_up(hub)
    eventually(lambda: hub.status()["collection"]["remembered"], 0, 90)

    ship.start(env=ENVIRONMENT)
    shop.start(env=ENVIRONMENT)
    converge(hub, ship, shop)
    for node in (hub, ship, shop):
        # The put beats the forgotten deletion, and the renewal is lost.
        eventually(lambda node=node: results(node, ""), AS_AFTER_A_DAY | {"note": 2})
        assert value(node, "kv/session") is None
        counters = [value(node, f"counters/{key}")["value"] for key in ("door", "reset", "deleted")]
        numbers = [value(node, "kv/number"), value(node, "maps/stock")]
        assert (counters, numbers) == ([1, 1, 1], [1, {"tea": 1}])
        revived = value(node, contact)
        assert (revived["name"], revived["title"]) == ("Ada", "Captain")
        assert value(node, "sets/crew/members")["items"] == ["bob"]


def test_the_hold_ends_before_it_refuses_a_user(start_hub, start_leaf):
    hub = start_hub(user_quota_mib=1, **IMPATIENT)
    start_leaf(hub, "shop", "--write", "{name}/").kill()
    user = hub.with_token(hub.user("ann", "ann/"))
    eventually(lambda: holds(hub), {"shop": True})
    # Together, these deletions are twice the user's allowance.
    for batch in range(120):
        keys = [f"ann/{batch}/{number}" for number in range(100)]
        write_many(user, "put", keys)
        write_many(user, "delete", keys)
        # A user who deletes faster than garbage is collected is refused without a hold too.
        eventually(lambda: hub.status()["collection"]["remembered_bytes"] < 1_200_000, True, 60)
    assert holds(hub) == {"shop": False}


def test_commands_find_an_absent_member_by_its_name(start_hub, start_leaf):
    hub = start_hub(**IMPATIENT)
    leaves = [start_leaf(hub, name, "--write", "{name}/") for name in ("north", "south")]
    converge(hub, *leaves)
    for leaf in leaves:
        leaf.kill()
    eventually(lambda: holds(hub), {"north": True, "south": True})
    hub.stop()
    hub.start(env=ENVIRONMENT)
    [north] = [member for member in hub.status()["members"] if member["name"] == "north"]
    last_contact = datetime.fromisoformat(north["absence"]["last_contact"])
    assert 10 <= time.time() - last_contact.timestamp() < 120
    assert north["scope"]["write"] == ["north/"]
    assert "is not connected" in hub.run("cluster", "close", "north", "--yes", code=1)
    hub.run("cluster", "scope", "north", "--read", "prices/")
    hub.run("cluster", "forget", "north", "--yes")
    assert holds(hub) == {"south": True}
    hub.run("cluster", "forget", "south", "--revoke", "--yes")
    assert [member["name"] for member in hub.status()["members"]] == ["hub"]
    with pytest.raises(Refused):
        hub.call("DELETE", f"/v1/cluster/members/{north['replica']}")
