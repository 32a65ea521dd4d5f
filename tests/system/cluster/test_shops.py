"""A shop goes on selling with a wrong clock, and after its disk was full."""

import itertools
import os
import random
import socket
import time
import uuid
from datetime import datetime

import pytest

from support.nodes import ENVIRONMENT, converge, eventually, retry
from support.shops import restart_with_clock
from support.tools import slow

MIB = 1024 * 1024
DISK_MIB = 64

each_disk_size = pytest.mark.parametrize("disk_mib", [32, slow(DISK_MIB)])


def sell(shop, key):
    """Stores a sale. Returns how many seconds its time is ahead."""
    shop.call("PUT", f"/v1/kv/{key}", "1")
    [sale] = shop.call("GET", f"/v1/kv?prefix={key}").json()["items"]
    return datetime.fromisoformat(sale["updated_at"]).timestamp() - time.time()


def has_clock_warning(shop):
    return "uses the time of its hub" in str(shop.status()["warnings"])


def test_a_shop_with_a_wrong_clock_sells_and_syncs(cluster, start_shop):
    hub = cluster.nodes[0]
    shop = start_shop(hub)
    move_clock = restart_with_clock(shop, -90)
    for offset_s, side in [(-90, "behind"), (86_400, "ahead"), (-86_400, "behind")]:
        move_clock(offset_s)
        eventually(lambda side=side: side in str(shop.status()["warnings"]), True, 60)
        assert abs(sell(shop, f"sale{offset_s}")) < 45
        converge(*cluster.nodes, shop)
        hub.call("GET", f"/v1/kv/sale{offset_s}")
    for node in cluster.nodes:
        node.kill()
    move_clock(0)
    assert abs(sell(shop, "corrected")) < 45
    assert not has_clock_warning(shop)


def test_sales_from_the_near_future_arrive_when_their_time_has_come(hub, start_shop):
    shop = start_shop(hub)
    hub.stop()
    restart_with_clock(shop, 310)
    assert sell(shop, "early") > 250
    hub.start(env=ENVIRONMENT)
    retry("the sync", lambda: sell(shop, "later") and hub.call("GET", "/v1/kv/early"), 90)


def test_a_shop_takes_no_time_from_a_minority_of_the_hubs(cluster, start_shop):
    *wrong, right = cluster.nodes
    shop = start_shop(wrong[0])
    converge(*cluster.nodes, shop)
    right.kill()
    for hub, offset_s in zip(wrong, [3_600, 7_200], strict=True):
        restart_with_clock(hub, offset_s)
    eventually(lambda: {peer["name"] for peer in shop.status()["refused"]}, {"one", "two"}, 90)
    assert abs(sell(shop, "sale")) < 45
    assert not has_clock_warning(shop)


def can_sell(shop):
    return shop.send("PUT", f"/v1/kv/sales/{uuid.uuid4()}", "1").status == 204


def wait_until_full(shop, disk):
    eventually(lambda: os.statvfs(disk).f_bavail * 4096 < 16 * MIB and not can_sell(shop), True, 90)


@pytest.mark.needs_root
@each_disk_size
def test_a_full_shop_recovers_through_deletions_while_others_write(
    hub, start_shop, mount_disk, disk_mib
):
    small_disk = mount_disk(disk_mib)
    shop = start_shop(hub, data=small_disk / "data")
    numbers = itertools.count()

    def write(count, size):
        keys = [f"others/{next(numbers)}" for _ in range(count)]
        send([{"collection": "maps", "key": key} for key in keys], "put", fields={"a": "a" * size})
        return keys

    def send(targets, op, **value):
        hub.call(
            "POST", "/v1/batch", {"writes": [target | {"op": op} | value for target in targets]}
        )

    # Each round writes about a megabyte, so the shop never gets the last ones.
    batches = []
    for _ in range(disk_mib):
        batches.append([{"collection": "maps", "key": key} for key in write(4, 50_000)])
        file = f"others/~files/{uuid.uuid4()}"
        batches.append([{"collection": "kv", "key": f"{file}/{part:06}"} for part in range(4)])
        send(batches[-1], "put", text="a" * 200_000)
    wait_until_full(shop, small_disk)
    staying = write(500, 10)
    for targets in batches:
        send(targets, "delete")

    def has_recovered():
        if len(staying) < 900:
            staying.extend(write(1, 10))
        return can_sell(shop) and shop.call("GET", "/v1/cluster/convergence?wait=1s")

    retry("the recovery", has_recovered, 180)
    stored = shop.call("GET", "/v1/maps?limit=1000").json()["items"]
    assert {item["key"] for item in stored} == set(staying)


@pytest.mark.needs_root
@each_disk_size
def test_a_shop_that_is_full_of_messages_recovers_too(hub, start_shop, mount_disk, disk_mib):
    small_disk = mount_disk(disk_mib)
    shop = start_shop(hub, data=small_disk / "data")
    topics = [f"/v1/topics/news-{number}" for number in range(disk_mib)]
    for topic in topics * 5:
        hub.call("POST", f"{topic}/messages", {"author": "ann", "body": "a" * 200_000})
    wait_until_full(shop, small_disk)
    for topic in topics:
        hub.call("DELETE", topic)

    def has_recovered():
        hub.call("POST", f"{topics[0]}/messages", {"author": "ann", "body": "new"})
        return can_sell(shop) and shop.call("GET", "/v1/cluster/convergence?wait=1s")

    retry("the recovery", has_recovered, 180)
    assert len(shop.call("GET", "/v1/topics").json()["items"]) == 1


@pytest.mark.slow
@pytest.mark.needs_root
def test_a_shop_that_is_full_of_small_records_recovers_too(hub, start_shop, mount_disk):
    small_disk = mount_disk(DISK_MIB)
    shop = start_shop(hub, data=small_disk / "data")
    line = {"sku": "4000123456789", "name": "oat milk", "cents": 123, "quantity": 2}
    receipt = {"shop": "s7", "till": 1, "cashier": "ann", "lines": [line] * 3, "total": 738}
    batches = []

    def send(keys, **write):
        writes = [{"collection": "maps", "key": key} | write for key in keys]
        hub.call("POST", "/v1/batch", {"writes": writes})

    def write_batch():
        batches.append([f"others/{len(batches)}/{number}" for number in range(1000)])
        send(batches[-1], op="put", fields=receipt)

    while os.statvfs(small_disk).f_bavail * 4096 >= 16 * MIB or can_sell(shop):
        write_batch()
        shop.send("GET", "/v1/cluster/convergence?wait=3s")
    # The shop never gets these, so their deletions only take space there.
    for _ in range(len(batches) // 5):
        write_batch()
    for keys in batches:
        send(keys, op="delete")

    def has_recovered():
        hub.call("PUT", f"/v1/kv/prices/{uuid.uuid4()}", "1")
        return can_sell(shop) and shop.call("GET", "/v1/cluster/convergence?wait=1s")

    retry("the recovery", has_recovered, 300)
    assert shop.call("GET", "/v1/maps").json()["items"] == []


def random_receipt():
    """Returns about 900 bytes that do not compress."""
    lines = [{"sku": uuid.uuid4().hex, "cents": random.randrange(10_000)} for _ in range(7)]
    return {"shop": "s7", "till": 1, "cashier": "ann", "at": time.time(), "lines": lines}


@pytest.mark.needs_root
@pytest.mark.parametrize(
    ("disk_mib", "count"), [(24, 24_000), slow(40, 40_000), slow(120, 110_000)]
)
def test_a_full_shop_keeps_the_space_to_start_and_to_delete(
    start_first, start_shop, secret, mount_disk, disk_mib, count
):
    def send_all(write):
        for first in range(0, count, 1_000):
            writes = [{"collection": "maps", "key": key} | write() for key in keys[first:][:1_000]]
            hub.call("POST", "/v1/batch", {"writes": writes})

    def restart():
        shop.kill()
        shop.start(env=ENVIRONMENT)

    hub = start_first("hub", cluster_secret_file=secret, remember_deletions_s=5)
    disk = mount_disk(disk_mib)
    shop = start_shop(hub, data=disk / "data", remember_deletions_s=5)
    # With random keys, a flush changes nearly every page of the file.
    keys = [f"receipts/{uuid.uuid4()}" for _ in range(count)]
    send_all(lambda: {"op": "put", "fields": random_receipt()})
    wait_until_full(shop, disk)
    restart()
    send_all(lambda: {"op": "delete"})

    def has_recovered():
        return can_sell(shop) and shop.call("GET", "/v1/cluster/convergence?wait=1s")

    retry("the recovery", has_recovered, 300)
    restart()
    assert shop.call("GET", "/v1/maps").json()["items"] == []
    assert "No space left" not in shop.log.read_text()


@pytest.mark.needs_root
def test_a_backup_that_hangs_does_not_fill_a_small_disk(start_first, mount_disk):
    def write(numbers):
        put = {"collection": "maps", "op": "put"}
        writes = [put | {"key": f"receipts/{n}", "fields": random_receipt()} for n in numbers]
        return node.send("POST", "/v1/batch", {"writes": writes}).body

    disk = mount_disk(DISK_MIB)
    node = start_first("one", data=disk / "data")
    # The backup hangs only if it is larger than the buffers of the connection.
    numbers = random.sample(range(20_000), 16_000)
    for first in range(0, len(numbers), 500):
        write(numbers[first:][:500])
    # Its snapshot keeps the old pages in use, so each flush needs new ones.
    connection = node.connect()
    connection.connect()
    connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4_096)
    assert connection.begin("GET", "/v1/backup").status == 200
    assert any(b"a long read" in write(random.sample(range(20_000), 200)) for _ in range(500))
    assert (disk / "data/reserve").exists()
    connection.close()
    eventually(lambda: can_sell(node), True)
