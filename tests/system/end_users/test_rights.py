"""A JWT and an access token have the same rights, on every path to the data."""

import time
import uuid
from urllib.parse import quote

import pytest
import redis

from support.nodes import Cluster, host_and_port

KEYS = ["teams/blue/a", "teams/red/a", "teams/red/b", "users/ann/a", "users/anna/a", "users/bob/a"]
READABLE = ["teams/red/a", "teams/red/b", "users/ann/a"]
RIGHTS = [{"role": "write", "prefix": "users/ann/"}, {"role": "read", "prefix": "teams/red/"}]
WRITES = {
    "kv": ("PUT", "", "1"),
    "maps": ("PATCH", "", {"a": 1}),
    "counters": ("POST", "/increment", {"by": 1}),
    "sets": ("PATCH", "", {"add": ["a"]}),
}


def path(collection, key):
    return f"/v1/{collection}/{quote(key, safe='')}"


def write(node, collection, key):
    method, suffix, body = WRITES[collection]
    return node.send(method, path(collection, key) + suffix, body).status


def list_keys(node, collection):
    keys = []
    query = ""
    while True:
        page = node.call("GET", f"/v1/{collection}?limit=1{query}").json()
        keys += [item["key"] for item in page["items"]]
        if not page["next"]:
            return keys
        query = f"&cursor={page['next']}"


def connect_redis(node):
    return redis.Redis(*host_and_port(node.redis), password=node.token, decode_responses=True)


@pytest.fixture(params=[None, 1], ids=["plain", "sharded"])
def cluster(request, program, settings, secret, tmp_path):
    with Cluster(tmp_path / "cluster", ["one", "two"], secret) as cluster:
        cluster.start(program, ["one"], request.param)
        node = cluster.nodes[1]
        node.stop()
        node.settings |= settings | {"redis": "127.0.0.1:0", "redis_allow_flush": "true"}
        cluster.start_node(node, program)
        cluster.converge()
        yield cluster


def test_a_token_reads_and_writes_only_under_its_prefixes(cluster, issuer):
    node = cluster.nodes[1]
    access_token = node.call("POST", "/v1/tokens", {"rights": RIGHTS}).json()["token"]
    for token in [issuer.token(org={"teams": ["red"]}), access_token]:
        node.token = cluster.token
        assert all(write(node, collection, key) < 300 for collection in WRITES for key in KEYS)
        node.token = token
        for collection in WRITES:
            assert list_keys(node, collection) == READABLE
            for key in KEYS:
                status = node.send("GET", path(collection, key)).status
                assert status == (200 if key in READABLE else 403)
                assert write(node, collection, key) in ([200, 204] if "ann/" in key else [403])
            assert node.send("DELETE", path(collection, "teams/red/a")).status == 403
        assert sorted(change["key"] for change in node.changes()[0]) == sorted(READABLE * 4)

        now_ms = int(time.time() * 1000)
        edit = {"at": now_ms, "collection": "maps", "op": "patch", "patch": {"a": 2}}
        edits = [edit | {"id": str(uuid.uuid4()), "key": key} for key in READABLE]
        results = node.call("POST", "/v1/merge", {"now": now_ms, "edits": edits}).json()["results"]
        assert [result["status"] == "rejected" for result in results] == [True, True, False]

        with connect_redis(node) as client:
            assert sorted(client.scan_iter()) == READABLE
            for command in ["DEL teams/red/a", "RENAME teams/red/a users/ann/b", "GET users/bob/a"]:
                with pytest.raises(redis.exceptions.NoPermissionError):
                    client.execute_command(*command.split())
            client.flushdb()
        assert list_keys(node, "maps") == ["teams/red/a", "teams/red/b"]

    check_mixed_roles(node, cluster.token)


def check_mixed_roles(node, admin_token):
    """Rights for one name in two collections do not add up, and a key is no prefix."""
    rights = [
        {"role": "write", "collection": "kv", "key": "teams/red/a"},
        {"role": "add", "collection": "counters", "prefix": "teams/"},
        {"role": "read", "collection": "kv", "key": "users/"},
    ]
    node.token = admin_token
    assert node.send("POST", "/v1/tokens", {"rights": [{"role": "admin"}]}).status == 422
    node.token = node.call("POST", "/v1/tokens", {"rights": rights}).json()["token"]
    assert list_keys(node, "kv") == ["teams/red/a"]
    with connect_redis(node) as client:
        assert client.incr("teams/new") == 1
        for command in ["INCRBY teams/new 2", "DEL teams/red/a", "HGETALL teams/red/a"]:
            with pytest.raises(redis.exceptions.NoPermissionError):
                client.execute_command(*command.split())
