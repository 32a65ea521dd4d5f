"""One user cannot use up the space that the others need."""

import contextlib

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
