"""Shops with a scope, as real processes. The simulation checks the protocol under faults."""

import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.nodes import ENVIRONMENT, Node, Redis, eventually, retry
from support.shops import converge, count, invite, keys, member, own_token, restore, tombstones
from support.tools import OWN_HOST, slow

SCOPE = ["--read", "catalog/", "--write", "shops/{name}/"]
# These fill several pages, and are more than one step of a reset changes.
MESSAGES = 5_000


@pytest.fixture
def hub(start_hub):
    """Forgets deletions after a second, so that a test sees the garbage go."""
    hub = start_hub(remember_deletions_s=1)
    hub.call("PUT", "/v1/maps/catalog/tea", {"cents": 250})
    hub.call("PUT", "/v1/kv/salaries/ann", "secret")
    return hub


@pytest.fixture
def open_shop(hub, start_node):
    """A function that starts a shop. The shop uses its own access token."""

    def start(name, invitation=None, **settings):
        invitation = invitation or invite(hub, name, *SCOPE)
        shop = start_node(name, join=invitation, remember_deletions_s=1, **settings)
        shop.data = settings.get("data", shop.data)
        shop.token = own_token(shop)
        return shop

    return start


def write_all(node, writes):
    for first in range(0, len(writes), 250):
        node.call("POST", "/v1/batch", {"writes": writes[first : first + 250]})


def stored_entities(node):
    """Counts the entities on the disk, also those that no request may read."""
    node.stop()
    command = [node.program, "verify", "--data", node.data]
    output = subprocess.run(command, check=True, env=ENVIRONMENT, capture_output=True).stdout
    node.start(env=ENVIRONMENT)
    return int(output.split()[0])


def length(node, path):
    """Counts the items on all pages of a list."""
    total, query = 0, ""
    while True:
        page = node.call("GET", f"{path}?limit=1000{query}").json()
        total += len(page["items"])
        if not page["next"]:
            return total
        query = f"&cursor={page['next']}"


def metric(node, name):
    return int(re.search(rf"(?m)^{name}\S* (\d+)", node.call("GET", "/metrics").body.decode())[1])


def post_news(hub, messages, size):
    post = {"collection": "topics", "key": "news", "op": "post"}
    bodies = (os.urandom(size // 2).hex() for _ in range(messages))
    write_all(hub, [post | {"message": {"author": "office", "body": body}} for body in bodies])


def store_receipts(shop, count):
    receipt = {"collection": "kv", "op": "put", "text": "sold"}
    write_all(shop, [receipt | {"key": f"shops/oslo/{number}"} for number in range(count)])


@pytest.fixture
def second_hub(hub, start_node, secret):
    settings = {"http": f"{OWN_HOST}:0", "peer": f"{OWN_HOST}:0", "remember_deletions_s": 1}
    second = start_node("second", cluster_secret_file=secret, seed=hub.peer, **settings)
    second.settings |= {"http": second.http, "peer": second.peer}
    second.token = hub.token
    converge(hub, second)
    return second


def refusal(node):
    node.spawn(env=ENVIRONMENT, stdout=subprocess.DEVNULL)
    assert node.process.wait(60) != 0
    return node.log.read_text().splitlines()[-1]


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
    other.stop()
    hub.call("PUT", "/v1/kv/salaries/ann", "secret")
    assert member(hub, "rome")["lag"] is None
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
    shop = open_shop("oslo")
    hub.stop()
    shop.call("PUT", "/v1/kv/shops/oslo/unsent", "1")
    shop.stop()
    hub.start(env=ENVIRONMENT).run("cluster", "forget", "oslo", "--revoke", "--yes")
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


@pytest.mark.parametrize(
    ("messages", "size"), [(MESSAGES, 400), slow(10_000, 3_600), slow(90_000, 400)]
)
def test_a_shop_resets_a_partition_of_any_size(hub, open_shop, messages, size):
    shop = open_shop("oslo", invite(hub, "oslo", *SCOPE, "--read", "topics:news/"))
    post_news(hub, messages, size)
    converge(hub, shop)
    shop.stop()
    eventually(hub.alive, {"hub"})
    hub.run("cluster", "forget", "oslo", "--yes")
    hub.stop()
    store_receipts(shop.start(env=ENVIRONMENT), 1_000)
    hub.start(env=ENVIRONMENT)
    eventually(lambda: length(hub, "/v1/kv"), 1_001, 300)

    for read, expected in [("other/", 0), ("topics:news/", messages)]:
        hub.run("cluster", "scope", "oslo", "--read", read)
        converge(hub, shop)
        assert length(shop, "/v1/kv") == 1_000
        assert stored_entities(shop) // 1_000 == 1 + expected // 1_000
    assert length(shop, "/v1/topics/news/messages") == messages


@pytest.mark.needs_root
def test_a_partition_that_is_stuck_shows_and_holds_up_no_other(hub, open_shop, mount_disk):
    shop = open_shop("oslo", data=mount_disk(24) / "data")
    post_news(hub, MESSAGES, 3_600)
    converge(hub, shop)
    hub.stop()
    store_receipts(shop, 1_000)
    shop.stop()
    hub.start(env=ENVIRONMENT).run("cluster", "scope", "oslo", "--read", "topics:news/")
    shop.start(env=ENVIRONMENT)
    eventually(lambda: member(shop, "hub")["stalled"], True, 90)
    # About four of the receipts are in the partition of the topic.
    eventually(lambda: length(hub, "/v1/kv") > 980, True, 120)

    hub.run("cluster", "scope", "oslo", "--read", "catalog/")
    eventually(lambda: length(hub, "/v1/kv"), 1_001, 180)
    eventually(lambda: member(shop, "hub")["stalled"], False, 90)


def test_the_orders_of_a_dead_hub_do_not_travel_with_each_sale(hub, second_hub, open_shop):
    def line_bytes():
        members = shop.status()["members"]
        return sum(member["received_bytes"] + member["sent_bytes"] for member in members)

    def bytes_of_sales(text):
        before = line_bytes()
        for number in range(30):
            path = f"/v1/kv/shops/oslo/receipt-{number}"
            shop.call("PUT", path, text)
            eventually(lambda path=path: hub.send("GET", path).body.decode(), text, 90)
        return line_bytes() - before

    # The bound is for a metered line. Without compression, the ratio is about 2.8 anyway.
    for node in (hub, second_hub):
        node.stop()
        node.settings["peer_compression"] = "true"
        node.start(env=ENVIRONMENT)
    shop = open_shop("oslo", peer_compression="true")
    converge(hub, second_hub, shop)
    usual = bytes_of_sales("first")
    hub.stop()
    order = {"collection": "kv", "op": "put"}
    orders = [order | {"key": f"shops/oslo/order-{number}"} for number in range(600)]
    write_all(second_hub, [order | {"text": os.urandom(1_000).hex()} for order in orders])
    eventually(lambda: length(shop, "/v1/kv"), 630, 90)
    second_hub.kill()
    hub.start(env=ENVIRONMENT)
    # The hub may fetch each order once.
    bytes_of_sales("second")
    assert bytes_of_sales("third") < 3 * usual


def test_a_repeated_count_stays_exact_when_its_hub_is_restored(hub, open_shop, tmp_path):
    def count_on_both(amount):
        key = {"Idempotency-Key": str(uuid.uuid4())}
        request = ("POST", f"/v1/counters/{points}/increment", {"by": amount}, key)
        shop.stop()
        hub.with_token(shop.token).call(*request)
        hub.stop()
        shop.start(env=ENVIRONMENT).call(*request)
        hub.start(env=ENVIRONMENT)
        converge(hub, shop)

    points = "shops%2Foslo%2Fpoints"
    shop = open_shop("oslo")
    hub.run("backup", "-o", tmp_path / "backup")
    count_on_both(1)
    corrections = "grapevine_counter_corrections_total"
    eventually(lambda: metric(hub, corrections) + metric(shop, corrections) > 0, True, 90)
    converge(hub, shop)
    restore(hub, tmp_path / "backup")
    converge(hub, shop)
    assert [count(hub, points), count(shop, points)] == [1, 1]
    count_on_both(100)
    assert [count(hub, points), count(shop, points)] == [101, 101]


def test_tills_work_on_a_new_computer_until_a_lock_out(hub, open_shop):
    def statuses(token):
        request = ("PUT", "/v1/kv/shops/oslo/state", "open")
        return {node.with_token(token).send(*request).status // 100 for node in (hub, shop)}

    def replace():
        shop.kill()
        shutil.rmtree(shop.data)
        eventually(hub.alive, {"hub"})
        output = hub.run("cluster", "invite", "--leaf", "oslo")
        return open_shop("oslo", output.split()[0]), output

    shop = open_shop("oslo")
    till = hub.run("token", "new", "--leaf", "oslo", "--write", "shops/{name}/").split()[0]
    old = shop.token
    shop, output = replace()
    assert "after a theft first run `grapevine cluster forget oslo --revoke`" in output
    converge(hub, shop)
    assert [statuses(till), statuses(shop.token), statuses(old)] == [{2}, {2}, {4}]

    hub.run("cluster", "forget", "oslo", "--revoke", "--yes")
    shop, _ = replace()
    assert [statuses(till), statuses(shop.token)] == [{4}, {2}]


def test_a_shop_that_a_restored_hub_does_not_know_names_its_invitation(hub, open_shop, tmp_path):
    open_shop("rome")
    hub.run("backup", "-o", tmp_path / "backup")
    shop = open_shop("oslo")
    shop.call("PUT", "/v1/kv/shops/oslo/receipt", "1")
    shop.stop()
    restore(hub, tmp_path / "backup")
    output = hub.run("cluster", "invite", "--leaf", "oslo")
    assert "gets all data" in output
    shop.settings["join"] = output.split()[0]
    shop.spawn(env=ENVIRONMENT, stdout=subprocess.DEVNULL)
    command = re.compile(r"`grapevine (cluster invite.*?)`")
    advice = retry("the advice", lambda: command.search(shop.log.read_text()), 60)[1]
    assert "empty" not in shop.log.read_text()
    shop.kill()

    shop.settings["join"] = hub.run(*shlex.split(advice)).split()[0]
    shop.start(env=ENVIRONMENT)
    eventually(lambda: keys(hub), ["salaries/ann", "shops/oslo/receipt"])
    shop.token = own_token(shop)
    converge(hub, shop)
    assert (keys(shop), keys(shop, "maps")) == (["shops/oslo/receipt"], ["catalog/tea"])


def test_the_own_token_of_a_shop_cannot_change_an_immutable_receipt(hub, open_shop):
    hub.call("PUT", "/v1/schemas/shops/", {"type": "object", "x-immutable": True})
    shop = open_shop("oslo", redis="127.0.0.1:0")
    converge(hub, shop)
    receipt = "shops/oslo/receipt"
    shop.call("PUT", f"/v1/maps/{receipt}", {"cents": 250})
    shop.run("map", "delete", receipt, code=1)
    assert shop.send("PATCH", f"/v1/maps/{receipt}", {"cents": 1}).status == 422
    redis = Redis(shop)
    for command in [("DEL", receipt), ("EXPIRE", receipt, "1"), ("HDEL", receipt, "cents")]:
        with pytest.raises(AssertionError):
            redis.send(*command)
    converge(hub, shop)
    assert receipt in keys(hub, "maps")
    hub.run("map", "delete", receipt)


def test_an_invitation_refuses_prefixes_that_are_surely_mistakes(hub):
    for prefix in ["shops/*", "a/,b/", "shops/{shop}/", "topics:shops/{name}/"]:
        assert prefix in hub.run("cluster", "invite", "--leaf", "x", "--write", prefix, code=1)
    output = hub.run("cluster", "invite", "--leaf", "x", "--write", "shops/shop1", code=1)
    assert '"shops/shop1/"' in output and '"shops/shop1*"' in output
    output = hub.run("cluster", "invite", "--leaf", "x", "--write", "shops/shop1*")
    assert "also includes shops/shop10" in output


def test_running_shops_get_loyalty_points_while_one_is_cut_off(hub, open_shop):
    def add(shop, counter):
        return shop.send("POST", f"/v1/counters/{counter}/increment", {"by": 10}).status

    shops = {name: open_shop(name) for name in ("oslo", "rome", "bern")}
    hub.call("POST", "/v1/counters/points%2Fann/increment", {"by": 5})
    hub.run("token", "new", "--name", "till1", "--leaf", "oslo", "--write", "shops/oslo/")
    invite(hub, "--uses", "5", *SCOPE)
    converge(hub)
    shops["bern"].stop()
    hub.stop()
    assert add(shops["bern"].start(env=ENVIRONMENT), "shops%2Fbern%2Fsales") == 200
    shops["bern"].stop()
    hub.start(env=ENVIRONMENT)

    scope = ["cluster", "scope", "--yes", "--write"]
    assert "--shared" in hub.run(*scope, "shops/", "oslo", code=1)
    assert "--shared" in hub.run(*scope, "points/", "--all", code=1)
    output = hub.run(*scope, "points/", "--write", "topics:{name}/", "--all", "--shared")
    assert "bern: points/ topics:bern/" in output
    assert re.search(r"(?s)tokens lack them.*till1.*invitations lack them", output)
    for name, shop in shops.items():
        if name == "bern":
            shop.start(env=ENVIRONMENT)
        eventually(lambda shop=shop: add(shop, "points%2Fann"), 200, 90)
        shop.call("POST", f"/v1/topics/{name}/messages", {"author": name, "body": "open"})
    converge(hub, *shops.values())
    assert [count(node, "points%2Fann") for node in (hub, *shops.values())] == [35] * 4
    assert count(hub, "shops%2Fbern%2Fsales") == 10
    assert length(hub, "/v1/topics/bern/messages") == 1
    assert shops["oslo"].send("GET", "/v1/topics/bern/messages").status == 403


def test_a_restored_hub_names_the_write_prefix_that_it_lacks(hub, open_shop, tmp_path):
    shop = open_shop("oslo")
    hub.run("backup", "-o", tmp_path / "backup")
    hub.run("cluster", "scope", "oslo", "--write", "points/{name}/", "--yes")
    converge(hub, shop)
    shop.call("PUT", "/v1/kv/points/oslo/ann", "10")
    restore(hub, tmp_path / "backup")
    command = re.compile(r"`grapevine (cluster scope.*?)`")
    eventually(lambda: "cluster scope" in str(hub.status()), True, 60)
    advice = command.search(hub.run("cluster", "status"))[1]
    shop.call("PUT", "/v1/kv/points/oslo/bob", "20")
    hub.run(*shlex.split(advice), "--yes")
    eventually(lambda: keys(hub), ["points/oslo/ann", "points/oslo/bob", "salaries/ann"], 90)


def test_closing_a_shop_keeps_all_its_sales_or_ends_nothing(hub, open_shop):
    def sell():
        return shop.send("POST", f"/v1/counters/{sales}/increment", {"by": 1}).status

    def sell_until_refused():
        sold = 0
        while sell() == 200:
            sold += 1
        return sold

    sales = "shops%2Foslo%2Fsales"
    shop = open_shop("oslo")
    converge(hub, shop)
    shop.process.send_signal(signal.SIGSTOP)
    assert "still work" in hub.run("cluster", "close", "oslo", "--for", "1", code=1)
    shop.process.send_signal(signal.SIGCONT)
    converge(hub, shop)
    eventually(sell, 200)
    eventually(lambda: hub.with_token(shop.token).send("GET", f"/v1/counters/{sales}").status, 200)

    with ThreadPoolExecutor() as pool:
        till = pool.submit(sell_until_refused)
        assert "locked out oslo" in hub.run("cluster", "close", "oslo")
    assert count(hub, sales) == 1 + till.result()
    assert (sell(), hub.alive()) == (503, {"hub"})
    assert hub.with_token(shop.token).send("GET", "/v1/kv").status == 401

    # A power cut must not open the shop again, but a new invitation does.
    eventually((shop.data / "setup/closed").exists, True)
    shop.kill()
    shop.spawn(env=ENVIRONMENT)
    assert shop.process.wait(shop.timeout_s) == 1
    assert "an admin has closed this leaf" in shop.log.read_text()
    shop.settings["join"] = invite(hub, "oslo")
    shop.start(env=ENVIRONMENT)
    shop.token = own_token(shop)
    eventually(sell, 200)
    eventually(lambda: count(hub, sales), 2 + till.result())
    assert "locked out" not in hub.run("cluster", "status")


def test_a_shop_that_waits_for_a_frozen_hub_names_that_hub(hub, second_hub, open_shop):
    shop = open_shop("oslo")
    converge(hub, second_hub, shop)
    for node in hub, second_hub:
        node.process.send_signal(signal.SIGSTOP)
    output = shop.run("cluster", "wait", "--for", "1", code=1)
    assert "the hub of this leaf does not respond" in output


def test_a_shop_is_closed_through_a_hub_that_it_is_not_linked_to(hub, second_hub, open_shop):
    shop = open_shop("oslo")
    converge(hub, second_hub, shop)
    [other] = [node for node in (hub, second_hub) if member(node, "oslo")["route"] == "relayed"]
    shop.call("PUT", "/v1/kv/shops/oslo/last", "1")
    assert "locked out oslo" in other.run("cluster", "close", "oslo")
    assert "shops/oslo/last" in keys(other)


def carry(source, target, *flags):
    """Takes a bundle from one node to another. Without flags, it has only what the target lacks."""
    token, bundle = (source.data.parent / name for name in ("token", "bundle"))
    if not flags:
        token.unlink(missing_ok=True)
        target.run("bundle", "token", "-o", token)
    bundle.unlink(missing_ok=True)
    source.run("bundle", "export", "-o", bundle, *(flags or ["--since", token]))
    return json.loads(target.run("bundle", "import", bundle, "--json"))


@pytest.fixture
def ship(hub, program, tmp_path):
    """A leaf with a scope that has joined by bundles, and never has a link."""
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
        yield ship
    finally:
        ship.kill()
        print(f"--- ship\n{ship.log.read_text()[-3000:]}")


@pytest.mark.parametrize("messages", [MESSAGES, slow(10_000)])
def test_a_ship_resets_a_partition_of_any_size_also_after_a_crash(hub, ship, messages):
    post_news(hub, messages, 3_600)
    ship.call("PUT", "/v1/kv/shops/ship/unsent", "1")
    hub.run("cluster", "scope", "ship", "--read", "topics:news/")
    log = ship.data / "wal.log"
    size = log.stat().st_size
    with ThreadPoolExecutor() as pool:
        pool.submit(carry, hub, ship)
        retry("the first pages", lambda: log.stat().st_size > size + 4_000_000, 60)
        ship.kill()
    carry(hub, ship.start(env=ENVIRONMENT))
    assert length(ship, "/v1/topics/news/messages") == messages

    hub.run("cluster", "scope", "ship", "--read", "catalog/")
    carry(hub, ship)
    assert stored_entities(ship) < 1_000
    assert carry(ship, hub)["deferred"] == 0
    assert keys(hub) == ["salaries/ann", "shops/ship/unsent"]


def test_a_ship_with_a_scope_needs_only_a_stick(hub, ship, tmp_path):
    def exchange():
        carry(ship, hub)
        carry(hub, ship)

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
    restore(hub, tmp_path / "backup")
    eventually(lambda: exchange() or hub.call("GET", "/v1/kv/shops/ship/log").body, b"edited")
    assert (keys(ship), keys(ship, "maps")) == (["shops/ship/log"], ["catalog/tea"])
    assert carry(ship, hub)["deferred"] == 0

    # A restored hub neither takes an added write prefix away, nor skips the writes in it.
    add_prefix = ["cluster", "scope", "ship", "--write", "points/", "--yes"]
    hub.run("backup", "-o", tmp_path / "second-backup")
    hub.run(*add_prefix)
    exchange()
    ship.call("PUT", "/v1/kv/points/ann", "10")
    restore(hub, tmp_path / "second-backup")
    exchange()
    ship.call("PUT", "/v1/kv/points/bob", "20")
    exchange()
    hub.run(*add_prefix)
    eventually(lambda: exchange() or keys(hub)[:2], ["points/ann", "points/bob"])
