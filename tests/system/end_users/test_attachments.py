"""Files on nodes, in Python and on the command line."""

import hashlib
import json
import random
import subprocess
import uuid
from datetime import UTC, datetime

import pytest

from grapevine import Client, GrapevineError
from support.nginx import Nginx
from support.nodes import ENVIRONMENT, Cluster, DevCluster, converge, eventually
from support.tools import require

PART_BYTES = 256 * 1024
CONTENT = random.Random(1).randbytes(2 * PART_BYTES + 5)
ORDER = "users/ann/orders/17"
PRUNE = "/v1/admin/files/prune"


@pytest.fixture
def node(start_first):
    return start_first("one")


@pytest.fixture
def client(node):
    with Client(node.http, timeout=60) as client:
        client.maps.put(ORDER, {"title": "Pump"})
        yield client


def cli(node, *words, **options):
    command = [node.program, *words, f"--node={node.http}"]
    return subprocess.run(command, capture_output=True, env=ENVIRONMENT, **options)


def offline_edit(client, **edit):
    now = datetime.now(UTC).isoformat()
    body = {"now": now, "edits": [{"id": str(uuid.uuid4()), "at": now} | edit]}
    return client.request("POST", "/v1/merge", json=body).json()["results"][0]


def stored_files(client):
    return {key.rpartition("/")[0] for key in client.kv.keys()}


def test_python_the_command_line_and_curl_share_files(node, client, tmp_path):
    for size in [0, 1, PART_BYTES, len(CONTENT)]:
        content = CONTENT[:size]
        info = client.files.attach(ORDER, "photos", content)
        assert cli(node, "file", "get", info["file"], check=True).stdout == content
        attach = ["file", "attach", ORDER, "photos", "-", "--name=é.html", "--json"]
        info = json.loads(cli(node, *attach, input=content, check=True).stdout)
        assert client.files.get(info) == content
        url = f"/v1/files/{info['file']}"
        assert node.call("GET", url).body == content
        headers = node.call("HEAD", url).headers
        assert headers["Content-Length"] == str(size)
        assert headers["Content-Type"] == "text/html"
        assert headers["Content-Disposition"] == "attachment; filename*=UTF-8''%C3%A9.html"
        assert "sandbox" in headers["Content-Security-Policy"]
        tag = f'"{hashlib.sha256(content).hexdigest()}"'
        assert node.send("GET", url, None, {"If-None-Match": tag}).status == 304
    cli(node, "file", "get", info["file"], tmp_path / "saved", check=True)
    assert (tmp_path / "saved").read_bytes() == CONTENT
    assert len(client.maps.get(ORDER)["photos"]) == 8


def test_attaching_creates_no_record_and_replaces_no_value(node, client):
    for record, field in [("missing", "photos"), (ORDER, "title")]:
        assert cli(node, "file", "attach", record, field, "-", input=b"x").returncode
        with pytest.raises((GrapevineError, ValueError)):
            client.files.attach(record, field, b"x")
    assert [item["fields"] for item in client.maps.list()] == [{"title": "Pump"}]
    assert not stored_files(client)


def test_syncs_and_streams_carry_no_parts(node, client):
    _, position = node.changes()
    with client.watch() as changes:
        client.files.attach(ORDER, "photos", CONTENT)
        assert next(changes)["key"] == ORDER
    for since in [None, position]:
        assert [change["key"] for change in node.changes(since)[0]] == [ORDER]


def test_a_part_never_changes(node, client):
    info = client.files.attach(ORDER, "photos", b"1")
    key = f"{info['file']}/000000"
    url = f"/v1/kv/{key}"
    assert node.call("GET", url).headers["ETag"] == node.call("PUT", url, b"1").headers["ETag"]
    assert node.send("PUT", url, b"2").status == 409
    assert node.send("POST", f"{url}/increment").status == 409
    result = offline_edit(client, collection="kv", key=key, op="put", text="2")
    assert result["status"] == "rejected" and "never changes" in result["why"]
    assert client.files.get(info) == b"1"


def test_a_missing_or_wrong_part_is_an_error_until_an_admin_recovers_it(node, client, tmp_path):
    info = client.files.attach(ORDER, "photos", CONTENT)
    cli(node, "backup", "--output", tmp_path / "backup", check=True)
    key = f"{info['file']}/000001"
    for part, reason in [(None, "incomplete"), (b"short", "match"), (bytes(PART_BYTES), "match")]:
        client.kv.delete(key)
        if part:
            client.kv.put(key, part)
        response = node.send("GET", f"/v1/files/{info['file']}")
        assert response.status == 409 and reason in response.json()["detail"]
        with pytest.raises(GrapevineError, match=reason):
            client.files.get(info)
        result = cli(node, "file", "get", info["file"], tmp_path / "saved", text=True)
        assert result.returncode and reason in result.stderr
        assert not list(tmp_path.glob("saved*"))
    cli(node, "recover", tmp_path / "backup", "--overwrite", check=True)
    assert client.files.get(info) == CONTENT


def test_pruning_deletes_only_old_files_that_nothing_names(node, client):
    fields = ["visible", "moved", "lost", "removed"]
    files = {field: client.files.attach(ORDER, field, b"abc") for field in fields}
    client.maps.put("archive", {"list": [files["moved"]], "whole": {"a": files["removed"]}})
    client.maps.patch("archive", {"whole": {"a": None}})
    client.maps.patch(ORDER, {"moved": None, "removed": None})
    offline_edit(client, collection="maps", key=ORDER, op="patch", patch={"lost": "text"})
    client.maps.put("deleted", {"title": "Valve"})
    client.files.attach("deleted", "photos", CONTENT)
    client.maps.delete("deleted")

    def prune(*flags):
        return json.loads(cli(node, "file", "prune", "--json", "--yes", *flags, check=True).stdout)

    unused = {"files": 2, "bytes": len(CONTENT) + 3}
    assert prune()["files"] == 0
    eventually(lambda: prune("--older-than=0", "--dry-run"), unused)
    assert prune("--older-than=0", "--prefix=other/")["files"] == 0
    assert prune("--older-than=0") == unused
    assert stored_files(client) == {files[field]["file"] for field in fields[:3]}
    assert node.call("GET", f"/v1/files/{files['moved']['file']}?record=archive").body == b"abc"


def test_an_old_file_waits_after_its_last_record_has_let_go_of_it(node, client):
    fields = ["deleted", "moved", "member", "unused"]
    for field in fields:
        client.maps.put(f"old/{field}", {"title": field})
    files = {field: client.files.attach(f"old/{field}", "photos", b"abc") for field in fields}
    client.maps.put("archive", {"list": [files["moved"]]})
    client.maps.put("old/member", client.maps.get("old/member"))
    client.maps.delete("old/moved")
    client.maps.delete("old/unused")

    def unused(older_than):
        body = {"older_than": older_than, "dry_run": True}
        return node.call("POST", PRUNE, body).json()["files"]

    eventually(lambda: unused(5), 1)
    client.maps.delete("old/deleted")
    client.maps.delete("archive")
    photos = client.maps.get("old/member")["photos"]
    client.maps.patch("old/member", {"photos": dict.fromkeys(photos)})
    assert unused(5) == 1
    eventually(lambda: unused(5), 4)


def test_pruning_needs_every_member(node, client, start_node):
    other = start_node("two", seed=node.peer)
    converge(node, other)
    other.stop()
    eventually(node.alive, {"one"}, 120)
    client.kv.put(f"{ORDER}/~files/{uuid.uuid4()}/000000", b"abc")
    response = node.send("POST", PRUNE, {"older_than": 0})
    assert response.status == 504 and "two" in response.json()["detail"]
    assert stored_files(client)


def test_separated_nodes_keep_both_files_and_one_copy_of_a_repeated_part(program, tmp_path):
    with DevCluster(program, tmp_path, 2) as dev:
        with Client(dev.http_urls[0]) as one, Client(dev.http_urls[1]) as two:
            one.maps.put(ORDER, {"title": "Pump"})
            dev.converge()
            dev.control("cut", "node-2")
            info = one.files.attach(ORDER, "photos", CONTENT[:PART_BYTES])
            two.kv.put(f"{info['file']}/000000", CONTENT[:PART_BYTES])
            two.files.attach(ORDER, "photos", b"other")
            dev.control("heal", "node-2")
            dev.converge()
            for client in [one, two]:
                photos = client.maps.get(ORDER)["photos"].values()
                assert set(map(client.files.get, photos)) == {CONTENT[:PART_BYTES], b"other"}
                assert not list(client.maps.conflicts(ORDER))
                bundle = client.request("POST", "/v1/bundle/export").content
                assert PART_BYTES < len(bundle) < 1.5 * PART_BYTES


def test_files_work_with_a_layout(program, secret, tmp_path):
    with Cluster(tmp_path / "cluster", ["one", "two"], secret) as cluster:
        cluster.start(program, ["one"], replication_factor=1)
        one, two = cluster.nodes
        with Client(one.http, token=cluster.token, timeout=60) as client:
            client.maps.put(ORDER, {"title": "Pump"})
            info = client.files.attach(ORDER, "photos", CONTENT)
            client.files.attach(ORDER, "removed", CONTENT)
            client.maps.patch(ORDER, {"removed": None})
            assert [change["key"] for change in two.changes()[0]] == [ORDER]
            eventually(lambda: two.call("POST", PRUNE, {"older_than": 0}).json()["files"], 1)
            assert stored_files(client) == {info["file"]}
            for node in cluster.nodes:
                assert node.call("GET", f"/v1/files/{info['file']}").body == CONTENT


def test_a_user_reads_only_own_files_and_a_refused_file_takes_no_space(
    start_node, settings, issuer
):
    node = start_node("one", **settings, new_cluster="true", user_quota_mib=1)
    with Client(node.http, token=issuer.token(), timeout=60) as ann:
        ann.maps.put(ORDER, {"title": "Pump"})
        info = ann.files.attach(ORDER, "photos", CONTENT)
        with pytest.raises(GrapevineError, match="quota"):
            ann.files.attach(ORDER, "photos", CONTENT)
        assert stored_files(ann) == {info["file"]}
        url = f"/v1/files/{info['file']}"
        assert ann.request("GET", url).content == CONTENT
    node.token = issuer.token("eve")
    node.call("PUT", "/v1/maps/users%2Feve%2F1", {"stolen": info})
    for query in ["", "?record=users/eve/1"]:
        assert node.send("GET", url + query).status == 403


@pytest.mark.slow
def test_30_mb_pass_nginx_within_the_default_limits(start_node, settings, issuer, tmp_path):
    require("nginx", "nginx-light")
    one = start_node("one", **settings, new_cluster="true")
    nodes = [one, *(start_node(name, **settings, seed=one.peer) for name in ["two", "three"])]
    content = random.randbytes(30_000_000)
    with Nginx(tmp_path / "nginx", [node.http for node in nodes]) as nginx:
        with Client(nginx.http, token=issuer.token(), timeout=60) as client:
            client.maps.put(ORDER, {"title": "Pump"})
            info = client.files.attach(ORDER, "photos", content)
            assert client.files.get(info) == content
            assert client.request("GET", f"/v1/files/{info['file']}").content == content
        assert nginx.disabled_count() == 0
