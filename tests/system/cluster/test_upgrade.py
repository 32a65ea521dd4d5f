"""Runs three nodes of an earlier version under load, and replaces them with the present build.

No acknowledged write may be lost, and none may count twice.

$UPGRADE_FROM is the path of the old program, or a Git revision that the tests build. The default is
the last release.
"""

import http.client
import itertools
import os
import secrets
import time

import pytest

from support.load import load
from support.namespaces import private_network
from support.nodes import BOOK, ENVIRONMENT, Cluster, new_secret, sync_report
from support.releases import old_program
from support.sandbox import shell, until
from support.tools import BUILD_TIMEOUT_S, ROOT, require, run

pytestmark = [pytest.mark.slow, pytest.mark.timeout(BUILD_TIMEOUT_S)]

# A tag, such as "v0.5.0".
LAST_RELEASE = "v0.7.0"
NAMES = ["ann", "bob", "eve"]
# Leases need a new leader when theirs stops.
RETRY_FOR_S = 20
CARD_BYTES = 200_000
# The clean-up waits for `max_clock_skew_ms`, and then needs two rounds.
CLEAN_UP_S = 300


@pytest.fixture(params=[None, 2], ids=["replicated", "sharded"])
def old_cluster(request, tmp_path):
    """A running cluster of the old program, for each replication factor."""
    program = old_program(os.environ.get("UPGRADE_FROM", LAST_RELEASE))
    secret = new_secret(program, tmp_path / "secret")
    with Cluster(tmp_path / "upgrade", NAMES, secret) as cluster:
        cluster.start(program, NAMES, request.param)
        yield cluster
        cluster.print_logs()


class Client:
    """One session. Each request goes to the next node."""

    def __init__(self, cluster, name):
        self.name = name
        self.nodes = itertools.cycle(cluster.nodes)
        self.session = {}
        self.rounds = self.retries = self.longest_s = self.fencing_token = 0

    def call(self, method, path, body=None, headers=None):
        began = time.monotonic()
        while True:
            try:
                response = next(self.nodes).send(method, path, body, self.session | (headers or {}))
                if response.status != 503:
                    break
                problem = response.body
            except (OSError, http.client.HTTPException) as error:
                problem = error
            assert time.monotonic() - began < RETRY_FOR_S, f"{method} {path}: {problem}"
            self.retries += 1
            time.sleep(0.02)
        assert response.status < 300, f"{method} {path}: {response.body}"
        self.longest_s = max(self.longest_s, time.monotonic() - began)
        if token := response.headers["Grapevine-Token"]:
            self.session = {"Grapevine-Token": token}
        return response

    def counter(self, number):
        """A counter remembers a limited number of idempotency keys."""
        return f"{self.name}-{number // 500}"

    def run(self, stopping):
        while not stopping.is_set():
            key = f"{self.name}-{self.rounds}"
            once = {"Idempotency-Key": key}
            self.call("PUT", f"/v1/kv/{key}", key, {"Content-Type": "text/plain"})
            assert self.call("GET", f"/v1/kv/{key}").body.decode() == key
            self.call("PUT", f"/v1/contacts/{key}", {"name": key})
            self.call("PATCH", f"/v1/maps/{key}", {"key": key})
            self.call("PATCH", f"/v1/sets/{key}", {"add": [key]})
            self.call("POST", f"/v1/counters/{self.counter(self.rounds)}/increment", None, once)
            message = {"author": self.name, "body": key}
            self.call("POST", f"/v1/topics/{self.counter(self.rounds)}/messages", message, once)
            lease = self.call("POST", f"/v1/leases/{key}/acquire", {"holder": self.name}, once)
            assert lease.json()["token"] > self.fencing_token, "fencing tokens must grow"
            self.fencing_token = lease.json()["token"]
            self.rounds += 1

    def verify(self, node, changes, cards):
        """Checks that `node` has each write exactly once, and has reported it as a change."""
        keys = [f"{self.name}-{number}" for number in range(self.rounds)]
        for key in keys:
            assert changes["kv", key]["text"] == changes["contacts", key]["name"] == key
            assert changes["sets", key]["member"] == key
            assert node.call("GET", f"/v1/maps/{key}").json() == {"key": key}
            assert f"{BOOK}~{key}.vcf" in cards
        for name, numbers in itertools.groupby(range(self.rounds), self.counter):
            posted = [keys[number] for number in numbers]
            assert changes["counters", name]["value"] == len(posted)
            messages = node.call("GET", f"/v1/topics/{name}/messages?limit=1000").json()["items"]
            assert [message["body"] for message in messages] == posted


def replace_with_full_stop(cluster, clients, program):
    with load(clients) as let_clients_work:
        let_clients_work()
    for node in cluster.nodes:
        node.stop()
    for node in cluster.nodes:
        node.program = program
        node.start(env=ENVIRONMENT)
    for node in cluster.nodes:
        node.wait_until_ready()
    with load(clients) as let_clients_work:
        let_clients_work()


def test_an_upgrade_with_a_full_stop_keeps_writes_sessions_and_leases(program, old_cluster):
    cluster = old_cluster
    first = cluster.nodes[0]
    written = first.call("PUT", "/v1/kv/before", "old")
    session = {"Grapevine-Token": written.headers["Grapevine-Token"]}
    _, position = first.changes()
    sync_token = first.call("REPORT", BOOK, sync_report("")).sync_token()
    clients = [Client(cluster, f"client{number}") for number in range(4)]
    replace_with_full_stop(cluster, clients, program)
    cluster.converge()
    for node in cluster.nodes:
        assert node.call("GET", "/v1/kv/before", None, session).body == b"old"
        changes = {
            (change["collection"], change["key"]): change["value"]
            for change in node.changes(position)[0]
        }
        cards = node.call("REPORT", BOOK, sync_report(sync_token)).body.decode()
        for client in clients:
            client.verify(node, changes, cards)
    print(
        f"{sum(client.rounds for client in clients)} rounds of 7 writes, "
        f"{sum(client.retries for client in clients)} retries, "
        f"longest request {max(client.longest_s for client in clients):.1f} s"
    )


@pytest.mark.parametrize("old_cluster", [None], ids=["replicated"], indirect=True)
def test_nodes_of_two_releases_refuse_each_other_stay_writable_and_merge(program, old_cluster):
    nodes = old_cluster.nodes
    nodes[0].call("PUT", "/v1/maps/order", {"title": "before"})
    old_cluster.converge()
    writers = []
    for step, upgraded in enumerate(nodes):
        upgraded.stop()
        old_cluster.start_node(upgraded, program)
        if upgraded is nodes[-1]:
            break
        for node in [upgraded, nodes[-1]]:
            until("the refusal", lambda node=node: "upgrade the older node" in node.log.read_text())
        for node in nodes:
            writers.append(f"{node.name}-{step}")
            node.call("PATCH", "/v1/maps/order", {writers[-1]: True})
            node.call("POST", "/v1/counters/own/increment")
            node.call("POST", "/v1/counters/once/increment", None, {"Idempotency-Key": f"{step}"})
        assert f"{upgraded.name}-{step}" not in nodes[-1].call("GET", "/v1/maps/order").json()
    old_cluster.converge()
    for node in nodes:
        order = node.call("GET", "/v1/maps/order").json()
        assert order == {"title": "before"} | dict.fromkeys(writers, True)
        assert node.call("GET", "/v1/counters/own").json()["value"] == len(writers)
        assert node.call("GET", "/v1/counters/once").json()["value"] == len(nodes) - 1


@pytest.mark.parametrize("old_cluster", [None], ids=["replicated"], indirect=True)
def test_a_member_that_was_removed_before_the_upgrade_is_erased(program, old_cluster, tmp_path):
    first = old_cluster.nodes[0]
    # No compression hides so much random text.
    card = secrets.token_hex(CARD_BYTES)
    first.call("PUT", "/v1/maps/order", {"payment": {"card": card, "sum": 5}})
    first.call("PATCH", "/v1/maps/order", {"payment": {"card": None}})
    old_cluster.converge()

    def has_card(node):
        backup = tmp_path / f"{secrets.token_hex()}.backup"
        node.run("backup", "-o", backup)
        return backup.stat().st_size > CARD_BYTES

    assert all(map(has_card, old_cluster.nodes))
    for node in old_cluster.nodes:
        node.stop()
        old_cluster.start_node(node, program)
    until("the clean-up", lambda: not any(map(has_card, old_cluster.nodes)), CLEAN_UP_S)
    old_cluster.converge()
    for node in old_cluster.nodes:
        assert node.call("GET", "/v1/maps/order").json() == {"payment": {"sum": 5}}


@pytest.fixture(scope="module")
def run_browser_test(program):
    """A function that runs a test file of the web page, with the old and the new program."""
    old = old_program(os.environ.get("UPGRADE_FROM", LAST_RELEASE))
    env = ENVIRONMENT | {"GRAPEVINE": str(program), "OLD_GRAPEVINE": str(old)}
    env["CHROMIUM"] = str(require("chromium-headless-shell", "chromium-headless-shell"))
    web = ROOT / "src/features/web"
    for folder in [web, ROOT / "examples/checklist"]:
        run(require("npm", "npm"), "ci", "--silent", "--ignore-scripts", cwd=folder)
    return lambda file: run("node", "--test", file, cwd=web, env=env)


def test_two_hubs_a_shop_and_browsers_are_upgraded_one_by_one(run_browser_test):
    run_browser_test("tests/upgrade.test.js")


@pytest.mark.needs_root
def test_plain_clients_and_a_browser_follow_the_changelog_to_tls(run_browser_test):
    require("ip", "iproute2")
    with private_network():
        shell("ip address add 10.8.0.1/32 dev lo")
        run_browser_test("tests/upgrade_to_tls.test.js")
