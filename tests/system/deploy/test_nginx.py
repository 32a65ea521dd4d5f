"""A client can neither make nginx take a node for dead, nor use up its connections or its disk."""

import os
import re
import signal
from contextlib import ExitStack, closing, suppress

import pytest

from support.nginx import CONFIGURATION, Nginx
from support.nodes import ENVIRONMENT, FAILURES
from support.tools import require, run


@pytest.fixture
def nodes(start_node):
    """They form no cluster, so each one is behind the sessions of the others for ever."""
    settings = {"token_wait_ms": 10, "new_cluster": "true", "insecure": "true"}
    return [start_node(name, **settings) for name in ["one", "two", "three"]]


@pytest.fixture
def nginx(nodes, tmp_path):
    require("nginx", "nginx-light")
    with Nginx(tmp_path / "nginx", [node.http for node in nodes]) as nginx:
        yield nginx


def session_of(node):
    return {"Grapevine-Token": node.call("PUT", "/v1/kv/a", node.name).headers["Grapevine-Token"]}


def test_no_request_marks_a_node_as_dead(nginx, start_node):
    session = session_of(start_node("other", new_cluster="true"))
    assert nginx.send("GET", "/v1/kv/a", None, session).status == 503
    header_sets = [
        session,
        session | {"Idempotency-Key": "key"},
        {f"X-{number}": "x" for number in range(200)},
        {f"X-{number}": "x" * 8_150 for number in range(4)},
        *({"X-Long": "x" * size} for size in [32_000, 32_600, 32_750, 40_000]),
        {"Host": "localhost", "Origin": "http://localhost:" + "1" * 32_300},
        {"X-Control": "\x01"},
        {"Upgrade": "websocket", "Origin": "http://" + "x" * 8_000},
    ]
    paths = ["kv/a", "maps/" + "%C3%A9" * 500, "merge", "watch?since=x", "peer", "groups/rename"]
    for headers in header_sets:
        for path in paths:
            for method, size in [("GET", 0), ("PUT", 9_999), ("POST", 999_999), ("PUT", 9_000_000)]:
                with suppress(*FAILURES):
                    nginx.send(method, f"/v1/{path}", bytes(size), headers)
    assert nginx.disabled_count() == 0, nginx.log.read_text()


@pytest.mark.parametrize("size", [9_000, 31_000])
def test_a_long_token_reaches_a_node(nginx, nodes, size):
    """A JWT grows with the groups of its user."""
    headers = {"Authorization": "Bearer " + "x" * size}
    direct = nodes[0].send("GET", "/v1/kv/a", None, headers)
    response = nginx.send("GET", "/v1/kv/a", None, headers)
    assert (response.status, response.headers["Grapevine-Api"]) == (direct.status, "1")


def test_a_request_reaches_the_only_node_that_has_its_session(nginx, nodes):
    session = session_of(nodes[1])
    path = "/v1/counters/c/increment"
    token = nodes[1].call("POST", path, {"by": 2}).headers["Grapevine-Token"]
    for count in range(2, 6):
        assert nginx.send("GET", "/gv/v1/kv/a", None, session).body == b"two"
        keyed = {"Grapevine-Token": token, "Idempotency-Key": str(count)}
        response = nginx.send("POST", path, {"by": 2}, keyed)
        assert response.json()["value"] == 2 * count


def test_a_dead_node_is_avoided_and_its_session_stays_behind(nginx, nodes):
    session = session_of(nodes[2])
    nodes[2].kill()
    for _ in range(6):
        response = nginx.send("GET", "/v1/kv/a", None, session)
        assert response.status == 503
        assert response.json()["type"].endswith(":behind")
    for size in [1, 20_000, 1_000_000] * 3:
        assert nginx.send("PUT", "/v1/kv/b", bytes(size)).status == 204
        assert nginx.send("POST", "/v1/counters/c/increment", {"by": 1}).status == 200
    assert nginx.disabled_count() > 0


def test_a_node_that_hangs_gets_no_further_requests(nginx, nodes):
    nodes[0].process.send_signal(signal.SIGSTOP)
    os.waitpid(nodes[0].process.pid, os.WUNTRACED)
    with closing(nginx.connect()) as stuck:
        # The first request goes to the first node. nginx responds to /gv itself.
        stuck.request("GET", "/ping")
        nginx.send("GET", "/gv")
        for _ in range(10):
            assert nginx.send("GET", "/ping").status == 200


def test_over_tls_only_nodes_with_a_trusted_certificate_get_requests(program, start_node, tmp_path):
    require("nginx", "nginx-light")
    nodes, certificates = [], []
    for name in ["one", "two", "three"]:
        # `init` makes the certificate that a hub has by default.
        setup = tmp_path / f"{name}-setup"
        flags = ["--name", name, "--setup-dir", setup, "--data", tmp_path / f"{name}-unused"]
        run(program, "init", *flags, env=ENVIRONMENT | {"HOME": str(tmp_path)})
        tls = {"tls_cert": setup / "cert.pem", "tls_key": setup / "key.pem"}
        nodes.append(start_node(name, new_cluster="true", insecure="true", **tls))
        nodes[-1].call("PUT", "/v1/kv/name", name)
        certificates.append(tls["tls_cert"].read_text())
    (tmp_path / "nodes.pem").write_text("".join(certificates[:2]))
    enabled = re.sub(r"# (set \$|proxy_ssl_)", r"\1", CONFIGURATION.read_text())
    configuration = tmp_path / "grapevine.conf"
    configuration.write_text(enabled.replace("/etc/nginx", str(tmp_path)))
    with Nginx(tmp_path / "nginx", [node.http for node in nodes], configuration) as nginx:
        assert {nginx.send("GET", "/v1/kv/name").body for _ in range(6)} == {b"one", b"two"}


def test_one_address_gets_a_share_of_the_connections(nginx):
    with ExitStack() as stack:

        def watch(source):
            connection = stack.enter_context(closing(nginx.connect(source)))
            return stack.enter_context(connection.begin("GET", "/v1/watch")).status

        assert [watch("127.0.0.2") for _ in range(257)] == [200] * 256 + [429]
        with closing(nginx.connect("127.0.0.2")) as refused:
            assert refused.fetch("GET", "/ping").headers["Retry-After"] == "1"
        assert watch("127.0.0.3") == 200


@pytest.mark.parametrize("path", ["/v1/kv/a", "/v1/watch", "/v1/peer"])
def test_a_large_body_does_not_reach_the_disk_of_nginx(nginx, path):
    for body in [bytes(2_000_000), iter([bytes(2_000_000)])]:
        with suppress(*FAILURES):
            nginx.send("PUT", path, body)
    assert "temporary file" not in nginx.log.read_text()
