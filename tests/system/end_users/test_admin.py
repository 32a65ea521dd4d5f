"""An admin finds, limits, blocks and erases a user with `grapevine users`."""

import contextlib
import json
import subprocess

import pytest

from support.nodes import ENVIRONMENT, Cluster, Connection

KEYS = [f"/v1/kv/users/eve/{number}" for number in range(10)]
INBOX = "/v1/topics/inbox-eve/messages"


@pytest.fixture(params=[None, 1], ids=["plain", "sharded"])
def cluster(request, program, settings, secret, tmp_path):
    with Cluster(tmp_path / "cluster", ["one", "two"], secret) as cluster:
        cluster.start(program, ["one"], request.param)
        node = cluster.nodes[1]
        node.stop()
        node.settings |= settings | {"jwt_write": "users/{sub}/,topics:inbox-{sub}/"}
        cluster.start_node(node, program)
        cluster.converge()
        yield cluster


def test_an_admin_limits_blocks_and_erases_a_user(program, cluster, issuer):
    other, node = cluster.nodes

    def users(target, *words):
        command = [program, "users", *words, "--json", "--node", f"http://{target.http}"]
        env = ENVIRONMENT | {"GRAPEVINE_TOKEN": cluster.token}
        result = json.loads(subprocess.check_output(command, env=env))
        cluster.converge()
        return result

    def send(token, *request):
        with contextlib.closing(Connection(node.http, token=token)) as connection:
            return connection.fetch(*request)

    ann, eve = issuer.token("ann"), issuer.token("eve")
    assert send(ann, "PUT", "/v1/kv/users/ann/a", "1").status == 204
    assert {send(eve, "PUT", key, "x" * 1000).status for key in KEYS} == {204}
    message = {"author": "ann", "body": "hi"}
    assert send(eve, "POST", INBOX, message).json()["author"] == "eve"
    page = node.call("POST", "/v1/tokens", {"role": "add"}).json()["token"]
    assert send(page, "POST", INBOX, message).json()["author"] == "guest: ann"
    assert users(node)["users"][0]["user"] == "eve"
    users(other, "quota", "users/eve/", "1kB")
    assert send(eve, "PUT", KEYS[0], "x" * 2000).status == 403
    quotas = {row["prefix"]: row["quota_bytes"] for row in users(node)["prefixes"]}
    assert quotas["users/eve/"] == 1000
    assert 13_000 < users(node)["prefixes"][0]["bytes"] < 15_000

    watch = "/v1/watch?ticket=" + send(eve, "POST", "/v1/tickets").json()["ticket"]
    with contextlib.closing(Connection(node.http)) as connection:
        stream = connection.begin("GET", watch)
        assert stream.status == 200
        users(other, "block", "eve")
        stream.read()
    assert [send(eve, "GET", KEYS[0]).status, send(None, "GET", watch).status] == [401, 401]

    report = users(node, "purge", "--user", "eve", "--yes")
    assert report == {"prefixes": ["inbox-eve/", "users/eve/"], "deleted": 12}
    assert [item["key"] for item in other.call("GET", "/v1/kv").json()["items"]] == ["users/ann/a"]
    assert other.call("GET", "/v1/topics").json()["items"] == []
    users(other, "unblock", "eve")
    assert send(eve, "GET", KEYS[0]).status == 404
    assert "users block" in other.log.read_text()
    assert "users purge" in node.log.read_text()
