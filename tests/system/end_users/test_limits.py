"""Hostile clients cannot use up the log, the CPU, the memory or the connections of a node."""

import contextlib
import time

import pytest

from support.nodes import eventually, proc


@pytest.mark.parametrize(("lifetime_s", "status"), [(600, 403), (-1, 401)])
def test_refused_requests_do_not_flood_the_audit_log(node, issuer, lifetime_s, status):
    node.token = issuer.token("eve", exp=time.time() + lifetime_s)
    with contextlib.closing(node.connect()) as connection:
        for _ in range(300):
            assert connection.fetch("GET", "/v1/kv/secret").status == status
    node.token = issuer.token("ann")
    assert node.send("GET", "/v1/kv/the-last-one").status == 403
    eventually(lambda: "the-last-one" in node.log.read_text(), True)
    assert 60 <= node.log.read_text().count("outcome") < 300


def test_forged_tokens_lock_out_no_user_with_the_same_address(node, issuer):
    signed, _ = issuer.token("bob").rsplit(".", 1)
    node.token = f"{signed}.{issuer.token().split('.')[2]}"
    with contextlib.closing(node.connect()) as connection:
        assert {connection.fetch("GET", "/v1/changes").status for _ in range(200)} == {401, 429}
    node.token = issuer.token("ann")
    node.call("GET", "/v1/changes")


def test_a_response_before_the_end_of_the_body_announces_the_close(node, issuer):
    node.token = issuer.token("eve")
    refusal = node.send("PUT", "/v1/kv/secret", "", {"Content-Length": "1"})
    assert (refusal.status, refusal.headers["Connection"]) == (403, "close")
    for body in ["", "1", iter([b"chunked"])]:
        assert "Connection" not in node.call("PUT", "/v1/kv/users/eve/a", body).headers


def test_a_patch_does_not_copy_a_value_for_each_level_above_it(node, issuer):
    def nested(value):
        for _ in range(60):
            value = {"a": value}
        return value

    node.token = issuer.token("eve")
    path = "/v1/maps/users%2Feve%2Fdeep"
    items = [{"": 0}] * 10_000
    node.call("PUT", path, nested({"items": items}))
    before_kib = proc(node.process, "status", "VmHWM")
    assert node.call("PATCH", path, nested({"b": 1})).json() == nested({"items": items, "b": 1})
    # One copy of the items takes about 7 MB.
    assert proc(node.process, "status", "VmHWM") - before_kib < 200_000


@pytest.mark.parametrize("method", ["PUT", "PATCH"])
def test_a_write_with_too_many_fields_is_refused(node, issuer, method):
    node.token = issuer.token("eve")
    refusal = node.send(method, "/v1/maps/users%2Feve%2Fwide", dict.fromkeys(range(100_001), 0))
    assert (refusal.status, b"at most 100000 fields" in refusal.body) == (422, True)


def test_a_map_has_no_more_small_values_than_one_body(node, issuer):
    node.token = issuer.token("eve")
    path = "/v1/maps/users/eve/dense"
    half = {"items": [{}] * 50_000}
    node.call("PATCH", path, {"a": half})
    assert node.send("PATCH", path, {"b": half}).status == 413
    node.call("PATCH", path, {"a": half})
    node.call("PATCH", path, {"b": {"text": "{" * 50_000}})
