"""One user cannot use up the space that the others need."""

import contextlib

import pytest

from support.nodes import Cluster, Connection, eventually


def send(node, token, *request):
    with contextlib.closing(Connection(node.http, token=token)) as connection:
        return connection.fetch(*request)


def test_a_user_has_a_part_of_the_hints_and_no_quota_refuses_them_later(
    program, settings, secret, issuer, tmp_path
):
    with Cluster(tmp_path / "cluster", ["gateway", "replica"], secret) as cluster:
        gateway, replica = cluster.nodes
        gateway.settings |= {"weight": 0, "hints_max_mib": 1}
        cluster.start(program, ["replica"], 1)
        gateway.call("PUT", "/v1/admin/users/quota", {"prefix": "users/eve/", "bytes": 0})
        cluster.converge()
        replica.stop()
        gateway.settings |= settings

        def put(user):
            request = f"/v1/kv/users/{user}/a", "x" * 100_000, {"Grapevine-Write-Concern": "any"}
            return send(gateway, issuer.token(user), "PUT", *request).status

        for expected in [202, 507]:
            gateway.stop()
            gateway.start()
            eventually(lambda: put("eve"), expected)
        assert len(gateway.call("GET", "/v1/cluster/hints").json()["items"]) == 1
        assert put("ann") == 202
        cluster.start_node(replica, program)
        eventually(lambda: gateway.send("GET", "/v1/kv/users/eve/a").status, 200)


@pytest.mark.parametrize("replication_factor", [None, 1], ids=["plain", "sharded"])
def test_the_deletions_of_users_shorten_no_time_to_come_back(
    program, settings, secret, issuer, tmp_path, replication_factor
):
    with Cluster(tmp_path / "cluster", ["one", "two"], secret) as cluster:
        cluster.start(program, ["one"], replication_factor)
        node = cluster.nodes[1]
        node.stop()
        node.settings |= settings | {"remember_deletions_mib": 1, "remember_deletions_s": 100}
        cluster.start_node(node, program)
        cluster.converge()

        def delete_set(token, prefix):
            """Leaves about 1.5 MiB of deletions."""
            path = f"/v1/sets/{prefix}{'x' * 500}"
            members = [str(number) for number in range(400)]
            assert send(node, token, "PATCH", path, {"add": members}).status == 201
            assert send(node, token, "DELETE", path).status == 204

        def retention_s():
            # With a layout, this read tells the node the sizes of all partitions.
            node.call("GET", "/v1/changes?limit=1")
            return node.call("GET", "/v1/trash").json()["retention_s"]

        for user in ["eve", "mal"]:
            delete_set(issuer.token(user), f"users%2F{user}%2F")
        assert retention_s() == 100
        delete_set(cluster.token, "backend")
        eventually(lambda: 60 < retention_s() < 75, True, 90)
