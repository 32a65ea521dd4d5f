"""Shops with a scope, as real processes. The simulation checks the protocol under faults."""

import json
import shutil
import subprocess
import uuid

import pytest

from support.nodes import ENVIRONMENT, Node, Redis, eventually, retry

SCOPE = ["--read", "catalog/", "--write", "shops/{name}/"]


@pytest.fixture
def hub(start_node, secret):
    """Forgets deletions after a second, so that a test sees the garbage go."""
    hub = start_node("hub", cluster_secret_file=secret, new_cluster="true", remember_deletions_s=1)
    hub.settings |= {"http": hub.http, "peer": hub.peer, "new_cluster": None}
    hub.token = hub.call("POST", "/v1/tokens/first").json()["token"]
    hub.call("PUT", "/v1/maps/catalog/tea", {"cents": 250})
    hub.call("PUT", "/v1/kv/salaries/ann", "secret")
    return hub


def invite(hub, *flags):
    return hub.run("cluster", "invite", "--leaf", *flags).split()[0]


def own_token(shop):
    return (shop.data / "setup/token").read_text().strip()


@pytest.fixture
def open_shop(hub, start_node):
    """A function that starts a shop. The shop uses its own access token."""

    def start(name, invitation=None, **settings):
        invitation = invitation or invite(hub, name, *SCOPE)
        shop = start_node(name, join=invitation, remember_deletions_s=1, **settings)
        shop.token = own_token(shop)
        return shop

    return start


def keys(node, collection="kv"):
    return [item["key"] for item in node.call("GET", f"/v1/{collection}").json()["items"]]


def converge(*nodes):
    for node in nodes:
        retry(
            "convergence", lambda node=node: node.call("GET", "/v1/cluster/convergence?wait=5s"), 60
        )


def tombstones(node):
    collection = node.status()["collection"]
    return collection["garbage"] + collection["remembered"]


def count(node, counter):
    return node.call("GET", f"/v1/counters/{counter}").json()["value"]


def test_a_shop_has_only_its_scope_and_sells_while_it_is_cut_off(hub, open_shop):
    shop = open_shop("oslo", redis="127.0.0.1:0")
    other = open_shop("rome")
    other.call("PUT", "/v1/kv/shops/rome/state", "secret", {"Grapevine-Write-Concern": "all"})
    for prefix in ("catalog/", "secret/"):
        hub.call("PUT", f"/v1/schemas/{prefix}", {"type": "object"})
    for prefix in ("shops/", "secret/"):
        hub.run("users", "quota", prefix, "1MB")
    converge(hub, shop)
    assert [item["prefix"] for item in shop.call("GET", "/v1/schemas").json()["items"]] == [
        "catalog/"
    ]
    admin = shop.with_token(hub.token)
    assert "shops/" in admin.run("users")
    assert "send it to a hub" in admin.run("file", "prune", code=1)
    scope = {"read": ["catalog/"], "write": ["shops/oslo/"]}
    for node in (hub, shop):
        assert {member["name"]: member["scope"] for member in node.status()["members"]}[
            "oslo"
        ] == scope
    assert "read catalog/; write shops/rome/" in hub.run("cluster", "status")
    hub.stop()

    till = Redis(shop)
    shop.call("PUT", "/v1/kv/shops/oslo/state", "open")
    assert till.send("INCR", "shops/oslo/sales") == 1
    assert till.send("HGET", "catalog/tea", "cents") == "250"
    assert sorted(till.send("KEYS", "*")) == ["catalog/tea", "shops/oslo/sales", "shops/oslo/state"]
    for command in [("GET", "salaries/ann"), ("SET", "catalog/x", "1"), ("DEL", "catalog/tea")]:
        with pytest.raises(AssertionError, match="NOPERM"):
            till.send(*command)
    for client in (shop, admin):
        for request in [
            ("GET", "/v1/kv/salaries/ann"),
            ("GET", "/v1/kv/shops/rome/missing"),
            ("PUT", "/v1/maps/catalog/tea", {"cents": 1}),
            ("DELETE", "/v1/maps/catalog/tea"),
            ("GET", "/v1/contacts"),
            ("GET", "/v1/leases"),
            ("POST", "/v1/contacts", {"name": "Ann"}),
            ("POST", "/v1/leases/job/acquire", {"holder": "till", "ttl": 10}),
        ]:
            response = client.send(*request)
            assert (response.status, "scope" in response.json()["detail"]) == (403, True), request
        assert keys(client) == ["shops/oslo/sales", "shops/oslo/state"]

    hub.start(env=ENVIRONMENT)
    eventually(lambda: keys(hub), ["salaries/ann", *keys(shop), "shops/rome/state"])
    shop.stop()
    assert not any(b"secret" in file.read_bytes() for file in shop.data.glob("*.redb"))


def test_a_keyed_request_counts_once_if_the_till_repeats_it_at_a_hub(hub, open_shop):
    shop = open_shop("oslo")
    write = {"collection": "counters", "key": "shops/oslo/sales", "op": "increment", "by": 10}
    requests = [
        ("POST", "/v1/counters/shops%2Foslo%2Fsales/increment", {"by": 1}),
        ("POST", "/v1/batch", {"writes": [write]}),
    ]
    tokens = [shop.token, hub.user("till", "shops/oslo/")]
    converge(hub)
    keyed = [
        (token, (*request, {"Idempotency-Key": str(uuid.uuid4())}))
        for token in tokens
        for request in requests
    ]

    def send_all(node):
        for token, request in keyed:
            node.with_token(token).call(*request)

    # Each of the two counts without the other.
    hub.stop()
    send_all(shop)
    shop.stop()
    send_all(hub.start(env=ENVIRONMENT))
    shop.start(env=ENVIRONMENT)
    converge(hub, shop)
    keyed += [
        (token, (*request[:3], {"Idempotency-Key": str(uuid.uuid4())})) for token, request in keyed
    ]
    for node in (shop, hub, shop):
        send_all(node)
        converge(hub)
    for node in (hub, shop):
        eventually(lambda node=node: count(node, "shops%2Foslo%2Fsales"), 44)


def test_new_read_prefixes_end_the_positions_of_a_shop_and_keep_its_sales(hub, open_shop):
    shop = open_shop("oslo")
    _, at_hub = hub.changes()
    _, at_shop = shop.changes()
    assert shop.send("GET", f"/v1/changes?since={at_hub}").status == 410
    assert hub.send("GET", f"/v1/changes?since={at_shop}").status == 410
    shop.stop()
    shop.start(env=ENVIRONMENT).call("PUT", "/v1/kv/shops/oslo/state", "open")
    assert [change["key"] for change in shop.changes(at_shop)[0]] == ["shops/oslo/state"]
    stream = shop.connect().begin("GET", "/v1/changes", None, {"Accept": "text/event-stream"})

    output = hub.run("cluster", "scope", "oslo", "--read", "salaries/")
    assert "read salaries/; write shops/oslo/" in output
    assert "keep their old prefixes" in output
    eventually(lambda: keys(shop), ["salaries/ann", "shops/oslo/state"])
    stream.read()
    converge(hub, shop)
    assert shop.send("GET", "/v1/maps/catalog/tea").status == 403
    assert shop.send("GET", f"/v1/changes?since={at_shop}").status == 410
    changes, position = shop.changes()
    assert sorted(change["key"] for change in changes) == keys(shop)
    shop.call("DELETE", "/v1/kv/shops/oslo/state", None, {"Grapevine-Write-Concern": "all"})
    assert len(shop.changes(position)[0]) == 1
    for node in (hub, shop):
        eventually(lambda node=node: tombstones(node), 0, 90)


def test_a_disk_image_gives_each_shop_a_prefix_that_nobody_has_had(hub, open_shop):
    image = invite(hub, "--uses", "5", *SCOPE)
    hub.call("PUT", "/v1/kv/shops/rome/safe", "secret")
    oslo = open_shop("oslo", image)
    assert oslo.status()["node"]["name"] == "oslo"
    rome = open_shop("rome", image)
    name = rome.status()["node"]["name"]
    assert name.startswith("rome-")
    rome.call("PUT", f"/v1/kv/shops/{name}/state", "open")
    assert keys(rome) == [f"shops/{name}/state"]

    hub.run("cluster", "forget", "oslo", "--revoke", "--yes")
    for flags in (SCOPE, []):
        oslo.kill()
        shutil.rmtree(oslo.data)
        oslo = open_shop("oslo", invite(hub, *flags))
        assert oslo.status()["node"]["name"].startswith("oslo-")


def test_a_name_keeps_its_write_prefixes(hub, open_shop, start_node):
    def refusal(node):
        node.spawn(env=ENVIRONMENT, stdout=subprocess.DEVNULL)
        assert node.process.wait(60) != 0
        return node.log.read_text().splitlines()[-1]

    shop = open_shop("oslo")
    hub.run("cluster", "forget", "oslo", "--revoke", "--yes")
    shop.call("PUT", "/v1/kv/shops/oslo/unsent", "1")
    shop.stop()
    assert "write prefixes" in hub.run(
        "cluster", "invite", "--leaf", "oslo", "--write", "x/", code=1
    )
    shop.settings["join"] = invite(hub, "oslo")
    shop.start(env=ENVIRONMENT)
    eventually(lambda: keys(hub), ["salaries/ann", "shops/oslo/unsent"])
    assert hub.with_token(own_token(shop)).send("GET", "/v1/kv/salaries/ann").status == 403

    start_node("full", join=invite(hub, "full")).stop()
    eventually(hub.alive, {"hub", "oslo"})
    assert "without a scope" in hub.run("cluster", "invite", "--leaf", "full", *SCOPE, code=1)

    # Its files would make a hub that has lost all other data.
    shop.stop()
    (shop.data / "leaf.credential").unlink()
    shop.settings |= {"join": None, "cluster_secret_file": hub.settings["cluster_secret_file"]}
    assert "a part of the data" in refusal(shop)


def test_a_ship_with_a_scope_needs_only_a_stick(hub, program, tmp_path):
    def carry(source, target, *flags):
        token, bundle = tmp_path / "token", tmp_path / "bundle"
        if not flags:
            token.unlink(missing_ok=True)
            target.run("bundle", "token", "-o", token)
        bundle.unlink(missing_ok=True)
        source.run("bundle", "export", "-o", bundle, *(flags or ["--since", token]))
        return json.loads(target.run("bundle", "import", bundle, "--json"))

    def exchange():
        carry(ship, hub)
        carry(hub, ship)

    # Nobody listens there.
    hub.settings["advertise_peer"] = "127.0.0.1:1"
    hub.stop()
    invitation = invite(hub.start(env=ENVIRONMENT), "ship", *SCOPE)
    ship = Node(program, tmp_path, "ship", join=invitation, offline="true", remember_deletions_s=1)
    try:
        ship.start(env=ENVIRONMENT)
        ship.token = own_token(ship)
        assert ship.send("PUT", "/v1/kv/shops/ship/log", "1").status == 503
        carry(ship, hub, "--json")
        carry(hub, ship, "--for", "ship")
        ship.token = own_token(ship)
        assert (keys(ship), keys(ship, "maps")) == ([], ["catalog/tea"])
        ship.call("PUT", "/v1/kv/shops/ship/log", "1")
        exchange()
        old = shutil.copy(tmp_path / "bundle", tmp_path / "old")
        hub.run("bundle", "export", "--for", "ship", "-o", tmp_path / "old-full")
        hub.run("backup", "-o", tmp_path / "backup")

        hub.run("cluster", "scope", "ship", "--read", "salaries/")
        hub.call("PUT", "/v1/kv/shops/ship/log", "edited")
        ship.call("PUT", "/v1/kv/shops/ship/unsent", "1")
        carry(hub, ship)
        expected = ["salaries/ann", "shops/ship/log", "shops/ship/unsent"]
        for file in (old, tmp_path / "old-full"):
            ship.run("bundle", "import", file)
            assert keys(ship) == expected
            assert ship.call("GET", "/v1/kv/shops/ship/log").body == b"edited"
        assert carry(ship, hub)["deferred"] == 0
        assert keys(hub) == expected

        ship.call("DELETE", "/v1/kv/shops/ship/unsent")

        eventually(lambda: exchange() or [tombstones(hub), tombstones(ship)], [0, 0], 90)

        # The restored hub lacks the edit of the office, so the ship writes it again.
        hub.stop()
        shutil.rmtree(hub.data)
        secret = hub.settings["cluster_secret_file"]
        command = [
            program,
            "restore",
            tmp_path / "backup",
            "--data",
            hub.data,
            "--secret-file",
            secret,
        ]
        subprocess.run(command, check=True, env=ENVIRONMENT)
        hub.start(env=ENVIRONMENT)
        eventually(lambda: exchange() or hub.call("GET", "/v1/kv/shops/ship/log").body, b"edited")
        assert (keys(ship), keys(ship, "maps")) == (["shops/ship/log"], ["catalog/tea"])
        assert carry(ship, hub)["deferred"] == 0
    finally:
        ship.kill()
        print(f"--- ship\n{ship.log.read_text()[-3000:]}")
