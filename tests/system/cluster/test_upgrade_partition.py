"""Upgrades the nodes of 0.3.0 one by one, while clients write to old and new nodes.

The two versions refuse each other, so the upgrade is a network partition. Afterwards, each node
must have every acknowledged write exactly once.

$PARTITION_FROM is the path of the old program, or a Git revision. The default is 0.3.0.
"""

import contextlib
import http.client
import itertools
import json
import os
import re
import subprocess
from collections import defaultdict
from pathlib import Path

import pytest

from support.load import load
from support.nodes import BOOK, ENVIRONMENT, Cluster, eventually, new_secret, sync_report
from support.releases import old_program
from support.sandbox import until
from support.tools import BUILD_TIMEOUT_S, ROOT, npm_install, require

pytestmark = [pytest.mark.slow, pytest.mark.timeout(BUILD_TIMEOUT_S)]

HUBS = ["ann", "bob", "eve"]
REFUSAL = re.compile(r"it speaks protocol versions .+, this node .+; upgrade the older node")
# The cases of offline_browser.cjs.
TABS = ["tab", "tab-repeat", "reload", "reload-repeat"]


def patch(**fields):
    return {"op": "patch", "patch": fields}


def put(text):
    return {"op": "put", "text": text}


def increment(by, **fields):
    return {"op": "increment", "by": by, **fields}


def desk_phone(**parts):
    return patch(phones={"desk": parts})


DELETE = {"op": "delete"}
RECORD = {"title": "old", "checks": {"hull": 0, "mast": 0}}
CONTACT = {"name": "Ada", "phones": [{"id": "desk", "number": "111", "label": "work"}]}
# The write that creates an item before the upgrade.
INITIAL = {
    "kv": put("10"),
    "counters": increment(10),
    "maps": {"op": "put", "fields": RECORD},
    "sets": {"op": "add", "members": ["before", "other"]},
    "contacts": {"op": "put", "contact": CONTACT},
}
# A collection, a write on an old node, a later write on a new node, and the merged value.
CONCURRENT_WRITES = [
    ("kv", put("old"), put("new"), "new"),
    ("kv", put("old"), DELETE, None),
    ("kv", increment(1), increment(2), "13"),
    ("kv", DELETE, increment(2), "2"),
    ("counters", increment(1), DELETE, 1),
    ("counters", {"op": "reset"}, increment(2), 2),
    ("maps", patch(title=None), patch(checks={"mast": 2}), {"checks": {"hull": 0, "mast": 2}}),
    (
        "maps",
        patch(checks={"hull": 1}),
        patch(checks={"mast": 2}),
        RECORD | {"checks": {"hull": 1, "mast": 2}},
    ),
    ("maps", increment(1, field="n"), increment(2, field="n"), RECORD | {"n": 3}),
    ("maps", DELETE, patch(title="new"), None),
    ("maps", patch(title="edited"), DELETE, {"title": "edited"}),
    ("sets", {"op": "remove", "members": ["before"]}, patch(add=["new"]), ["new", "other"]),
    ("sets", {"op": "add", "members": ["old"]}, DELETE, ["old"]),
    ("contacts", desk_phone(number="222"), desk_phone(label="home"), ["Ada", "home 222"]),
    (
        "contacts",
        patch(phones={"boat": {"number": "333", "label": "boat"}}),
        patch(phones={"desk": None}),
        ["Ada", "boat 333"],
    ),
    ("contacts", DELETE, patch(name="Eve"), ["Eve", "work 111"]),
    ("contacts", patch(name="Eve"), DELETE, ["Eve", "work 111"]),
]


def write(node, collection, key, operation):
    body = {"writes": [{"collection": collection, "key": key} | operation]}
    [result] = node.call("POST", "/v1/batch", body).json()["results"]
    assert result["status"] < 300, f"{node.name}: {body}: {result}"


def list_items(node, path):
    page = node.call("GET", f"{path}?limit=1000").json()
    yield from page["items"]
    while page["next"]:
        page = node.call("GET", f"{path}?limit=1000&cursor={page['next']}").json()
        yield from page["items"]


def read(node, collection, key):
    """Returns an item in the form of the model, or None if it does not exist."""
    path = f"/v1/{collection}/{key}"
    response = node.send("GET", path)
    if response.status == 404:
        return None
    assert response.status == 200, f"{node.name}: {path}: {response.body}"
    match collection:
        case "kv":
            return response.body.decode()
        case "counters":
            return response.json()["value"]
        case "maps":
            return response.json()
        case "sets":
            return sorted(list_items(node, f"{path}/members"))
        case "topics":
            return sorted(item["body"] for item in list_items(node, f"{path}/messages"))
        case "contacts":
            contact = response.json()
            phones = (f"{phone['label']} {phone['number']}" for phone in contact["phones"])
            return [contact["name"], *sorted(phones)]


class Writer:
    """A client that stays with one node, and repeats a request while that node restarts."""

    def __init__(self, node, is_sharded):
        self.node = node
        self.is_sharded = is_sharded
        self.rounds = 0
        # In a sharded cluster, all replicas of a key can be on the other side.
        self.postponed = []

    def send(self, *request):
        def attempt():
            try:
                response = self.node.send(*request)
            except (OSError, http.client.HTTPException):
                return False
            if response.status == 503 and self.is_sharded:
                self.postponed.append(request)
                return True
            assert response.status < 300 or response.status == 503, f"{request}: {response.body}"
            return response.status < 300

        until(f"{self.node.name} to accept {request}", attempt)

    def run(self, stopping):
        while not stopping.is_set():
            key = f"{self.node.name}-{self.rounds}"
            self.send("PUT", f"/v1/kv/{key}", key)
            self.send("PUT", f"/v1/contacts/{key}", {"name": key})
            self.send("PATCH", f"/v1/maps/round-{self.rounds}", {key: {"nested": key}})
            # All writers send the second request, so both versions accept it.
            for request_id in (key, f"all-{self.rounds}"):
                once = {"Idempotency-Key": request_id}
                message = {"author": "writer", "body": request_id}
                self.send("POST", "/v1/counters/shared/increment", None, once)
                self.send("POST", "/v1/topics/shared/messages", message, once)
            self.rounds += 1


def model_of(writers):
    """Returns the items that the writers must have made, by collection and key."""
    model = defaultdict(dict)
    request_ids = set()
    for writer in writers:
        for number in range(writer.rounds):
            key = f"{writer.node.name}-{number}"
            model["kv", key] = key
            model["contacts", key] = [key]
            model["maps", f"round-{number}"][key] = {"nested": key}
            request_ids |= {key, f"all-{number}"}
    model["counters", "shared"] = len(request_ids)
    model["topics", "shared"] = sorted(request_ids)
    return model


def write_concurrently(old, new):
    """Changes the same items on both sides. Returns the model of those that both can reach."""
    model = {}
    for number, (collection, on_old, on_new, merged) in enumerate(CONCURRENT_WRITES):
        key = f"{old.name}-case-{number}"
        if all(node.send("GET", f"/v1/{collection}/{key}").status != 503 for node in (old, new)):
            write(old, collection, key, on_old)
            write(new, collection, key, on_new)
            model[collection, key] = merged
    return model


def wait_for_refusal(node):
    until(
        f"a refusal in the status of {node.name}",
        lambda: REFUSAL.search(str(node.status()["refused"])),
    )
    until(f"a refusal in the log of {node.name}", lambda: REFUSAL.search(node.log.read_text()))


def upgrade_under_load(cluster, program):
    """Upgrades the nodes in their order. Returns the model of the acknowledged writes."""
    first = cluster.nodes[0]
    for node in cluster.nodes[1:]:
        for number, (collection, *_) in enumerate(CONCURRENT_WRITES):
            write(first, collection, f"{node.name}-case-{number}", INITIAL[collection])
    cluster.converge()

    model = {}
    is_sharded = first.is_sharded()
    writers = [Writer(node, is_sharded) for node in cluster.nodes]
    with load(writers) as let_clients_work:
        let_clients_work()
        for node, next_node in itertools.zip_longest(cluster.nodes, cluster.nodes[1:]):
            node.stop()
            node.program = program
            node.start(env=ENVIRONMENT)
            # A sharded node is not ready until it reaches a replica of each partition.
            if not (is_sharded and node is first):
                node.wait_until_ready()
            if next_node:
                wait_for_refusal(node)
                wait_for_refusal(next_node)
                cases = write_concurrently(next_node, node)
                assert len(cases) >= (1 if is_sharded else len(CONCURRENT_WRITES))
                model |= cases
            let_clients_work()
    cluster.converge()
    for writer in writers:
        print(f"{writer.node.name}: {writer.rounds} rounds, {len(writer.postponed)} postponed")
        for request in writer.postponed:
            writer.node.call(*request)
    return model | model_of(writers)


def check_model(cluster, model):
    cluster.converge()
    for node in cluster.nodes:

        def differences(node=node):
            actual = {item: read(node, *item) for item in model}
            return [
                f"{node.name} has {item} = {actual[item]}, not {expected}"
                for item, expected in model.items()
                if actual[item] != expected
            ]

        # Nodes remove duplicate counts in the background.
        eventually(differences, [])


@contextlib.contextmanager
def offline_browser(node):
    """Makes offline edits in the page of `node`, and sends them at the end of the block."""
    env = os.environ | {
        "CHROMIUM": os.environ.get("CHROMIUM") or require("chromium", "chromium"),
        "NODE_PATH": str(npm_install(ROOT / "src/features/web")),
    }
    for key, (collection, operation) in itertools.product(TABS, INITIAL.items()):
        write(node, collection, key, operation)
    script = Path(__file__).with_name("offline_browser.cjs")
    command = ["node", script, f"http://{node.http}", node.token, *TABS]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, env=env, text=True, **pipes) as browser:
        try:
            assert browser.stdout.readline() == "offline\n"
            yield
            # A colleague edits the same items, and the copies must receive that.
            for key in TABS:
                write(node, "counters", key, increment(100))
                write(node, "maps", key, patch(checks={"mast": 2}))
                write(node, "contacts", key, desk_phone(label="home"))
            counters, _ = browser.communicate()
            assert browser.returncode == 0
            assert json.loads(counters) == dict.fromkeys(TABS, 107)
        finally:
            browser.terminate()


def browser_model():
    model = {}
    for key in TABS:
        model["kv", key] = "offline"
        model["counters", key] = 107
        model["maps", key] = {"checks": {"hull": 1, "mast": 2}}
        model["sets", key] = ["offline", "other"]
        model["contacts", key] = ["Ada", "home 222"]
        model["contacts", f"{key}-new"] = ["Joan"]
    return model


@pytest.fixture(scope="module")
def old():
    return old_program(os.environ.get("PARTITION_FROM", "v0.3.0"))


@pytest.fixture
def secret(old, tmp_path):
    return new_secret(old, tmp_path / "secret")


def test_hubs_a_late_ship_and_an_offline_browser_lose_no_write(program, old, secret, tmp_path):
    with Cluster(tmp_path / "fleet", [*HUBS, "ship"], secret) as cluster:
        hub, *_, ship = cluster.nodes
        ship.settings["link"] = "metered"
        cluster.start(old, HUBS)
        reader = hub.call("POST", "/v1/tokens", {"name": "reader", "role": "read"}).json()
        login = {"Authorization": f"Bearer {reader['token']}"}
        _, position = hub.changes()
        sync_token = hub.call("REPORT", BOOK, sync_report("")).sync_token()

        with offline_browser(hub):
            model = upgrade_under_load(cluster, program) | browser_model()

        check_model(cluster, model)
        contacts = {key for collection, key in model if collection == "contacts"}
        for node in cluster.nodes:
            assert node.send("GET", "/v1/kv/tab", None, login).status == 200
            assert node.send("DELETE", "/v1/kv/tab", None, login).status == 403
            changes = node.changes(position)[0]
            changed = {(change["collection"], change["key"]) for change in changes}
            assert model.keys() - changed <= {("topics", "shared")}
            cards = node.call("REPORT", BOOK, sync_report(sync_token)).body.decode()
            assert set(re.findall(r"~([\w-]+)\.vcf", cards)) == contacts


def test_a_sharded_cluster_loses_no_write(program, old, secret, tmp_path):
    with Cluster(tmp_path / "sharded", HUBS, secret) as cluster:
        cluster.start(old, HUBS, replication_factor=2)
        check_model(cluster, upgrade_under_load(cluster, program))
