"""An admin tries, stores and moves schemas with the command line."""

import contextlib
import json
import subprocess

import pytest

from support.nodes import ENVIRONMENT, Cluster, Connection
from support.sandbox import until

PREFIX = "teams/*/orders/"
SCHEMA = '{\n  "x-indexes": ["status"],\n  "properties": {"status": {"type": "string"}}\n}\n'
ORDER = "/v1/maps/teams%2Fred%2Forders%2F"
BAD = {"status": 42}


def run(node, *words, code=0):
    """Runs a command with the schema as its input, and returns its output."""
    command = [node.program, *words, "--node", f"http://{node.http}"]
    env = ENVIRONMENT | ({"GRAPEVINE_TOKEN": node.token} if node.token else {})
    result = subprocess.run(
        command, env=env, input=SCHEMA, text=True, capture_output=True, check=False
    )
    assert result.returncode == code, result.stderr
    return result.stdout


@pytest.fixture
def cluster(program, secret, tmp_path):
    with Cluster(tmp_path / "cluster", ["one", "two"], secret) as cluster:
        cluster.start(program, ["one"], replication_factor=1)
        yield cluster


def test_a_schema_is_checked_on_all_shards_and_audited_on_all_nodes(cluster):
    one, two = cluster.nodes
    for number in range(10):
        one.call("PUT", f"{ORDER}{number}", BAD)
    one.call("PUT", f"{ORDER}valid", {"status": "open"})
    one.call("PUT", "/v1/maps/teams%2Fred%2Fnotes%2F1", BAD)
    report = run(two, "schema", "put", PREFIX, "-", "--check", code=1).splitlines()
    assert report == [f"teams/red/orders/{n}: /status must be a string" for n in range(10)]
    run(two, "schema", "put", "empty/", "-", "--dry-run")
    assert run(two, "schema", "list", "--json") == ""

    run(two, "schema", "put", PREFIX, "-")
    cluster.converge()
    assert json.loads(run(one, "schema", "list", "--json"))["indexes"][0]["field"] == "status"
    until("the audit of the request", lambda: "schema put" in two.log.read_text())
    until("the audit of the sync", lambda: "a schema with the hash" in one.log.read_text())
    token = one.call("POST", "/v1/tokens", {"role": "write", "collection": "maps"}).json()["token"]
    with contextlib.closing(Connection(one.http, token=token)) as user:
        assert user.fetch("GET", "/v1/schemas").status == 403
        assert user.fetch("POST", "/v1/schemas/teams%2F/check", {}).status == 403
    assert one.send("PUT", f"{ORDER}new", BAD).status == 422
    run(one, "schema", "delete", PREFIX)
    cluster.converge()
    one.call("PUT", f"{ORDER}new", BAD)


def test_dumps_and_backups_have_the_schema_and_the_records_that_break_it(
    program, start_first, start_node, tmp_path
):
    old = start_first("old")
    old.call("PUT", f"{ORDER}1", BAD)
    run(old, "schema", "put", PREFIX, "-")
    run(old, "dump", "-o", tmp_path / "dump")
    run(old, "backup", "-o", tmp_path / "backup")
    old.call("DELETE", f"{ORDER}1")
    run(old, "recover", tmp_path / "backup")
    assert old.call("GET", f"{ORDER}1").json() == BAD
    old.stop()

    loaded = start_first("loaded")
    run(loaded, "load", tmp_path / "dump")
    restore = [program, "restore", tmp_path / "backup", "--data", tmp_path / "restored"]
    subprocess.run([*restore, "--insecure"], env=ENVIRONMENT, check=True)
    for node in loaded, start_node("restored"):
        assert run(node, "schema", "get", PREFIX) == SCHEMA
        assert node.call("GET", f"{ORDER}1").json() == BAD
        assert node.send("PUT", f"{ORDER}2", BAD).status == 422


def test_a_damaged_schema_stops_only_the_writes_under_its_prefix(start_first):
    node = start_first("one")
    run(node, "schema", "put", PREFIX, "-")
    node.stop()
    file = node.data / "data.redb"
    file.write_bytes(file.read_bytes().replace(b'{"type"', b'{"typo"'))
    node.start(env=ENVIRONMENT)
    until("a write elsewhere", lambda: node.send("PUT", "/v1/maps/other", BAD).status < 300)
    refusal = node.send("PUT", f"{ORDER}1", BAD)
    assert refusal.status >= 500
    assert PREFIX in refusal.json()["detail"]
