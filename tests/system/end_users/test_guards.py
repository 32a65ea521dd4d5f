"""A guard shows the roles that count, and no write gives a role that it does not name."""

import contextlib
import time
import uuid
from urllib.parse import quote

import pytest
import redis

from support.nodes import ENVIRONMENT, Node, host_and_port
from support.tools import run

KEY = "users/ann/lists/7"
GUARD = "/v1/maps/users%2Fann%2Flists%2F7"
BOB = "sub:bob"


@pytest.fixture
def start(program, settings, issuer, tmp_path):
    """Starts a node whose token is that of an admin. Its attribute `bob` has Bob's JWT."""
    token = tmp_path / "token"
    run(program, "token", "generate", "--out", token)

    def start(name):
        more = {"jwt_share": "users/*/lists/*/", "redis": "127.0.0.1:0", "first_token_file": token}
        node = Node(program, tmp_path, name, **settings | more)
        nodes.callback(node.kill)
        # It serves at once. `/readyz` would first wait for a cluster that may still call it.
        node.start(env=ENVIRONMENT)
        node.token = token.read_text().strip()
        node.bob = node.with_token(issuer.token("bob"))
        return node

    with contextlib.ExitStack() as nodes:
        yield start


@pytest.fixture
def node(start):
    return start("one")


def version(node, path=GUARD):
    return node.call("GET", path).headers["Grapevine-Version"]


def merge(node, key=KEY, ago_s=0, **edit):
    """Sends an edit of a device that has sent no other."""
    now = int(time.time() * 1000)
    edit |= {"id": str(uuid.uuid4()), "at": now - ago_s * 1000, "collection": "maps", "key": key}
    (result,) = node.call("POST", "/v1/merge", {"now": now, "edits": [edit]}).json()["results"]
    assert result["status"] in ("applied", "conflict", "hidden", "lost"), result
    return result


def share(node, read, role, **more):
    return merge(node, op="patch", patch={"members": {BOB: role}}, version=read, creates=[], **more)


def role(node):
    """Returns Bob's role in the guard, and checks that he has exactly that."""
    shown = node.call("GET", GUARD).json().get("members", {}).get(BOB)
    node.call("PUT", f"{GUARD}%2Finfo", {"title": "Tea"})
    status = node.bob.send("GET", f"{GUARD}%2Finfo").status
    assert status == (403 if shown in (None, "none") else 200), shown
    return shown


def conflicts(node):
    return node.call("GET", f"{GUARD}/conflicts").json()["items"]


@pytest.fixture(params=["patches", "puts"])
def revoked(request, node):
    """Ann has revoked Bob, and her phone has later set him to `read` without knowing that."""
    node.call("PUT", GUARD, {"title": "Tea", "members": {BOB: "write"}})
    read = version(node)
    if request.param == "patches":
        node.call("PATCH", GUARD, {"members": {BOB: "none"}})
        share(node, read, "read")
    else:
        node.call("PUT", GUARD, {"title": "Tea", "members": {BOB: "none"}})
        merge(node, op="put", fields={"title": "Tea", "members": {BOB: "read"}}, version=read)
    return node


def test_each_read_shows_a_revocation_that_a_later_role_had_not_seen(revoked):
    node = revoked
    assert role(node) == "none"
    members = {BOB: "none"}
    for query in "", "&where=" + quote('{"title":"Tea"}'):
        page = node.call("GET", f"/v1/maps?prefix=users/ann/lists/{query}").json()
        assert page["items"][0]["fields"]["members"] == members
    (change,) = (change for change in node.changes()[0] if change["key"] == KEY)
    assert change["value"]["fields"]["members"] == members
    with redis.Redis(*host_and_port(node.redis), password=node.token) as client:
        assert client.hget(KEY, "members") == b'{"sub:bob":"none"}'
    lost = [(item["value"], item["shown"]["value"]) for item in conflicts(node)]
    assert ("read", "none") in lost
    assert node.call("GET", "/v1/conflicts").json()["items"] == conflicts(node)
    tag = node.call("GET", GUARD).headers["ETag"]
    patched = node.call("PATCH", GUARD, {"title": "Milk"}, {"If-Match": tag})
    assert patched.json()["members"] == members


def test_a_dump_and_a_backup_keep_a_revocation(revoked, start, tmp_path):
    dump, backup = tmp_path / "dump", tmp_path / "backup"
    revoked.run("dump", "--output", dump)
    revoked.run("backup", "--output", backup)
    other = start("other")
    other.run("load", dump)
    assert role(other) == "none"
    revoked.call("DELETE", GUARD)
    revoked.run("recover", backup)
    assert role(revoked) == "none"


def test_a_revocation_outlasts_all_dismissals(revoked):
    while items := conflicts(revoked):
        revoked.call("POST", f"{GUARD}/conflicts/{items[0]['id']}/dismiss")
        assert role(revoked) == "none"


@pytest.mark.parametrize("way", ["put", "patch", "offline"])
def test_the_owner_can_share_again_after_seeing_the_revocation(revoked, way):
    if way == "offline":
        share(revoked, version(revoked), "read")
    else:
        revoked.call(way.upper(), GUARD, {"title": "Tea", "members": {BOB: "read"}})
    assert role(revoked) == "read"


def test_a_put_without_a_member_reveals_no_hidden_role(node):
    node.call("PUT", GUARD, {"members": {BOB: "read"}})
    read = version(node)
    node.call("PATCH", GUARD, {"members": {BOB: "none"}})
    share(node, read, "write", ago_s=60)
    merge(node, op="put", fields={"members": {"sub:cy": "read"}}, version=version(node))
    assert role(node) is None


def test_a_late_revocation_has_not_lost_to_a_later_role(node):
    node.call("PUT", GUARD, {"members": {BOB: "read"}})
    read = version(node)
    node.call("PATCH", GUARD, {"members": {BOB: "write"}})
    assert not share(node, read, "none", ago_s=60).get("later")
    assert role(node) == "none"


def test_other_maps_have_no_revocations(node):
    path = "/v1/maps/clubs%2F7"
    node.call("PUT", path, {"members": {BOB: "write"}})
    read = version(node, path)
    node.call("PATCH", path, {"members": {BOB: "none"}})
    share(node, read, "read", key="clubs/7")
    assert node.call("GET", path).json() == {"members": {BOB: "read"}}


@pytest.mark.parametrize("hidden", ["write", "none"])
@pytest.mark.parametrize("way", ["put", "patch", "offline", "recover", "choose"])
def test_a_new_guard_has_no_hidden_grant_and_keeps_a_hidden_revocation(node, tmp_path, way, hidden):
    fields = {"title": "Tea", "members": {"sub:cy": "read"}}
    node.call("PUT", GUARD, fields)
    read = version(node)
    node.run("backup", "--output", tmp_path / "backup")
    node.call("DELETE", GUARD)
    edit = {"title": "Milk", "members": {BOB: hidden}}
    merge(node, op="patch", patch=edit, version=read, creates=[["members"]])
    assert node.send("GET", GUARD).status == 404
    if way == "offline":
        merge(node, op="put", fields=fields)
    elif way == "recover":
        node.run("recover", tmp_path / "backup")
    elif way == "choose":
        (title,) = (item for item in conflicts(node) if item["field"] == "title")
        node.call("POST", f"{GUARD}/conflicts/{title['id']}/choose")
    else:
        node.call(way.upper(), GUARD, fields)
    assert role(node) == (None if hidden == "write" else "none")
    if way != "choose":
        assert node.call("GET", GUARD).json()["members"]["sub:cy"] == "read"
    assert all(item["value"] != "write" for item in conflicts(node))
