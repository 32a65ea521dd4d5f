"""A till creates records, and cannot change them without a trace."""

import uuid

import pytest

from support.nodes import ENVIRONMENT, converge

FIELDS = {"approved": {"readOnly": True, "default": False}, "till": {"x-stamp": "creator"}}
SCHEMA = {"required": ["total", "approved"], "properties": FIELDS}
RECEIPT = "/v1/maps/receipts/1"


@pytest.fixture
def till(hub):
    hub.call("PUT", "/v1/schemas/receipts/", SCHEMA | {"x-immutable": True})
    return hub.with_token(hub.user("till", "receipts/"))


def merge(node, *edits):
    """Sends a group of offline edits, and returns its status."""
    target = {"at": 0, "collection": "maps", "key": "receipts/1", "op": "patch", "group": "a"}
    edits = [target | {"id": str(uuid.uuid4())} | edit for edit in edits]
    return node.call("POST", "/v1/merge", {"now": 0, "edits": edits}).json()["results"][0]["status"]


def increment(node):
    write = {"collection": "maps", "key": "receipts/1", "op": "increment", "field": "total"}
    return node.call("POST", "/v1/batch", {"writes": [write]}).json()["results"][0]["status"]


def test_a_receipt_can_be_repeated_but_not_changed(hub, till):
    receipt = {"total": 5, "lines": {"tea": 1, "jam": 2}}
    saves = [{"patch": {"lines": {"tea": 1}}}, {"patch": {"total": 5, "lines": {"jam": 2}}}]
    assert merge(till, *saves) == "applied"
    before = till.call("GET", RECEIPT)
    for method in ["PUT", "PATCH"]:
        till.call(method, RECEIPT, receipt)
    assert merge(till, {"patch": receipt}) == "applied"
    for patch in [{"total": 4}, {"discount": 1}, {"lines": {"tea": None}}]:
        assert till.send("PATCH", RECEIPT, patch).status == 422
        version = before.headers["Grapevine-Version"]
        assert merge(till, {"patch": patch, "version": version}) == "rejected"
    assert till.send("PUT", RECEIPT, {"total": 5}).status == 422
    assert till.send("PUT", f"{RECEIPT}?ttl=1", receipt).status == 422
    assert till.send("DELETE", RECEIPT).status == 422
    assert increment(till) == 422
    assert till.call("GET", RECEIPT).json() == receipt | {"till": "till"}
    hub.call("PATCH", RECEIPT, {"total": 4})


def test_a_repeat_keeps_what_the_office_has_added(hub, till):
    receipt = {"total": 5, "tax": 1}
    till.call("PUT", RECEIPT, receipt)
    booked = hub.call("PATCH", RECEIPT, {"account": 8400}).json()
    assert till.call("PUT", RECEIPT, receipt).json() == booked
    for changed in [{"total": 5}, receipt | {"account": 1}, receipt | {"tip": 1}]:
        assert till.send("PUT", RECEIPT, changed).status == 422
    assert till.send("PATCH", RECEIPT, receipt | {"account": None}).status == 422
    assert hub.call("GET", RECEIPT).json() == booked


def test_another_total_on_a_node_that_lacks_the_receipt_is_a_conflict(hub, till, start_shop):
    shop = start_shop(hub)
    shop.stop()
    creation = {"id": str(uuid.uuid4()), "patch": {"total": 5}}
    assert merge(till, creation) == "applied"
    version = till.call("GET", RECEIPT).headers["Grapevine-Version"]
    hub.stop()
    cheat = shop.start(env=ENVIRONMENT).with_token(till.token)
    forgery = {"patch": {"total": 1}}
    assert increment(cheat) == 422
    assert merge(cheat, forgery | {"version": version}) == "rejected"
    assert merge(cheat, forgery | {"creates": []}) == "rejected"
    assert merge(cheat, creation, forgery) == "rejected"
    assert merge(cheat, creation | forgery) == "applied"
    hub.start(env=ENVIRONMENT)
    converge(hub, shop)

    till.call("PUT", RECEIPT, till.call("GET", RECEIPT).json())
    [conflict] = hub.call("GET", "/v1/conflicts").json()["items"]
    assert {conflict["shown"]["value"], conflict["value"]} == {1, 5}
    path = f"/v1/maps/receipts%2F1/conflicts/{conflict['id']}"
    assert till.send("POST", f"{path}/dismiss").status == 422
    assert till.send("POST", f"{path}/choose").status == 422
    hub.call("POST", f"{path}/choose")
    assert hub.call("GET", RECEIPT).json()["total"] == conflict["value"]


@pytest.mark.parametrize("is_immutable", [False, True])
def test_the_default_of_a_read_only_field_hides_no_approval(hub, till, is_immutable):
    hub.call("PUT", "/v1/schemas/receipts/", SCHEMA | {"x-immutable": is_immutable})
    receipt = {"total": 5, "approved": False}
    assert till.send("PUT", RECEIPT, receipt | {"approved": True}).status == 422
    assert "approved" not in till.call("PUT", RECEIPT, receipt).json()
    hub.call("PATCH", RECEIPT, {"approved": True})
    assert merge(till, {"patch": receipt}) == "applied"
    assert till.send("PATCH", RECEIPT, receipt).status == 422
    assert till.call("PUT", RECEIPT, receipt).json()["approved"] is True
