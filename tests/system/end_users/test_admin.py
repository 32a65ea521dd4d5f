"""An admin finds, limits, blocks and erases a user with `grapevine users`."""

import contextlib
import json
import subprocess

import pytest

from support.nodes import ENVIRONMENT, Cluster, Connection, converge, eventually, retry
from support.tools import run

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


def test_a_command_has_its_effect_or_says_that_it_had_none(hub, start_shop):
    phones = [hub.with_token(hub.user("bob", "team/")) for _ in range(2)]
    token_id = phones[0].call("GET", "/v1/tokens/self").json()["id"]
    for command, status in [("block", 401), ("unblock", 204)]:
        assert token_id in hub.run("users", command, "bob")
        assert [phone.send("PUT", "/v1/kv/team/a", "1").status for phone in phones] == [status] * 2
    hub.call("POST", "/v1/tokens", {"name": "office", "role": "write"})
    for words, code, text in [
        ("block bop", 0, "knows no user"),
        ("block office", 0, "still works"),
        ("unblock bob", 0, "nothing has changed"),
        ("quota team/ 1GB", 0, "has a quota"),
        ("quota taem/ 1GB", 0, "no user"),
        ("purge taem/ --yes", 0, "nothing was deleted"),
        ("purge --user bob --yes", 1, "team/"),
        (f"purge --user {token_id} --yes", 1, "team/"),
    ]:
        assert text in hub.run("users", *words.split(), code=code)
    assert "taem" not in hub.run("dump")
    assert "cluster forget shop --revoke" in start_shop(hub).run("cluster", "leave")
    assert "revoked 1 key" in hub.run("cluster", "forget", "shop", "--revoke", "--yes")


def test_no_purged_value_is_in_a_backup_a_new_hub_or_a_compacted_log(
    program, hub, start_first, start_node, start_shop, secret, tmp_path
):
    shop = start_shop(hub)
    for name, value in [("eve-a", "PRIVATE"), ("eve-deleted", "PRIVATE"), ("ann", "PUBLIC")]:
        hub.call("PUT", f"/v1/kv/{name}", value)
        hub.call("PUT", f"/v1/maps/{name}", {"text": value, "nested": {"text": value}})
        for title in [value, "later"]:
            hub.call("PUT", f"/v1/contacts/{name}", {"name": value, "title": title})
        message = {"author": value, "body": value}
        hub.call("POST", f"/v1/topics/{name}/messages", message, {"Idempotency-Key": name})
    converge(hub, shop)
    shop.stop()
    hub.call("PUT", "/v1/kv/eve-expired?ttl=1", "PRIVATE")
    eventually(lambda: hub.send("GET", "/v1/kv/eve-expired").status, 404)
    for collection in ["kv", "maps", "contacts", "topics"]:
        hub.call("DELETE", f"/v1/{collection}/eve-deleted")
    hub.run("users", "purge", "eve-*", "--yes")
    for path in ["/v1/trash", "/v1/contacts/eve-a/history"]:
        assert b"PRIVATE" not in hub.send("GET", path).body

    new = start_node("new", seed=hub.peer, cluster_secret_file=secret)
    hub.run("cluster", "wait", "--live")
    new.stop()
    hub.run("backup", "--output", tmp_path / "backup")
    restored = tmp_path / "restored"
    run(program, "restore", tmp_path / "backup", "--data", restored, "--secret-file", secret)
    for data in [new.data, restored]:
        stored = (data / "data.redb").read_bytes() + (data / "wal.log").read_bytes()
        assert (stored.count(b"PRIVATE"), b"PUBLIC" in stored) == (0, True), data
    hub.kill()
    run(program, "compact", "--data", hub.data)
    assert (hub.data / "wal.log").read_bytes().count(b"PRIVATE") == 0

    shop.start(env=ENVIRONMENT).call("PATCH", "/v1/contacts/eve-a", {"note": "late"})
    hub.start(env=ENVIRONMENT)
    retry("the sync", lambda: hub.call("GET", "/v1/contacts/eve-a"), 60)
    hub.run("cluster", "wait", "--live")
    for node in [hub, shop]:
        dump = node.run("dump")
        assert "PUBLIC" in dump and "PRIVATE" not in dump
    hub.run("dump", "--output", tmp_path / "dump")
    start_first("empty").run("load", tmp_path / "dump")
