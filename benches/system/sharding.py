"""Compares sharded clusters with clusters that have no layout.

    python3 -m benches.system.sharding             all parts: about 20 minutes
    python3 -m benches.system.sharding --quick     short runs: about 3 minutes
    python3 -m benches.system.sharding --nodes 3,6 cost
    python3 -m benches.system.sharding --baseline ../old/grapevine unsharded

The first table shows each goal of sharding and its figure. The second shows what one write costs
the whole cluster, at equal rates and without the idle cost. It needs at least --seconds 15 to be
exact, because 30 nodes report their writes once in 30 s.

The script counts IP bytes in its own network namespace. If it cannot create one, all other traffic
on the machine counts too.
"""

import contextlib
import fcntl
import itertools
import os
import socket
import statistics
import struct
import subprocess
import sys
import threading
import time
import urllib.parse
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

from tests.system.support.nodes import (
    BOOK,
    FAILURES,
    Cluster,
    Node,
    Refused,
    new_secret,
    proc,
    retry,
    sync_report,
    timed,
)
from tests.system.support.proxy import Proxy

from .common import (
    REPORT_HEADERS,
    VCARD,
    argument_parser,
    disk_directory,
    integer_list,
    parse_with_parts,
    print_header,
    print_row,
    put_values,
    wait_for_convergence,
    wait_for_members,
    write_rate,
)

COPIES = 3
VALUE = b"v" * 100
# The IP and TCP headers of a segment, with timestamps.
SEGMENT_BYTES = 52
# The delay of each direction while rounds of calls are counted.
DELAY_S = 0.05
NAMESPACE = "SHARDING_BENCH_NAMESPACE"
Node.timeout_s = 120


def put(connection, key):
    connection.call("PUT", f"/v1/kv/{key}", VALUE)


def ip_bytes(connection):
    """Returns the IP bytes of a connection in both directions, from `struct tcp_info`."""
    info = connection.sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 144)
    sent, received, segments_out, segments_in = struct.unpack_from("QQII", info, 120)
    return sent + received + SEGMENT_BYTES * (segments_out + segments_in)


def background(work, *arguments):
    thread = threading.Thread(target=work, args=arguments, daemon=True)
    thread.start()
    return thread


@contextlib.contextmanager
def empty_cluster(program: str) -> Iterator[Cluster]:
    with disk_directory() as directory:
        secret = new_secret(program, f"{directory}/secret")
        with Cluster(Path(directory), secret=secret) as cluster:
            yield cluster


@contextlib.contextmanager
def running_cluster(count: int, gateway: bool = False, program: str = "") -> Iterator[Cluster]:
    """Starts `count` nodes. With `gateway`, one more has the weight 0."""
    with empty_cluster(program or OPTIONS.program) as cluster:
        for _ in range(count):
            add_node(cluster, program)
        if gateway:
            add_node(cluster, program, weight=0)
        wait_for_cluster(cluster)
        yield cluster


def add_node(cluster: Cluster, program: str = "", **settings: object) -> Node:
    # A log would count as disk writes of the node.
    node = cluster.add(f"node{len(cluster.nodes)}", log=os.devnull, **settings)
    return cluster.launch(node, program or OPTIONS.program)


def wait_for_cluster(cluster: Cluster) -> None:
    """Waits until every node sees all others, and they have the same data."""
    for node in cluster.nodes:
        wait_for_members(node, len(cluster.nodes))
    wait_for_convergence(cluster.nodes[0])


def rebalance(cluster: Cluster, copies: int = COPIES, dry_run: bool = False) -> Any:
    """Applies a layout, waits until it has settled, and returns the plan."""
    first = cluster.nodes[0]
    body = {"replication_factor": copies, "dry_run": dry_run}
    plan = retry("a rebalance", lambda: first.call("POST", "/v1/cluster/rebalance", body)).json()
    for node in [] if dry_run else cluster.nodes:
        retry("a settled layout", partial(is_settled, node))
    return plan


def stress(node: Node) -> float:
    """Returns the number of key-values that clients write through `node` in a second."""
    return write_rate(OPTIONS.program, [node.http], 64, OPTIONS.seconds, "--keep")


def sent_ip_bytes() -> int:
    with open("/proc/net/netstat", encoding="ascii") as file:
        names, values = (line.split() for line in file if line.startswith("IpExt:"))
    return int(values[names.index("OutOctets")])


def is_settled(node):
    layout = node.call("GET", "/v1/cluster/layout").json()
    return layout["settled"] and layout["sharding"] and not layout["outdated"]


def median_ms(request):
    return statistics.median(timed(request) for _ in range(200 * OPTIONS.seconds)) * 1000


def latencies_ms(node):
    """Returns the median times of a write and of a read."""
    connection = node.connect()
    keys = itertools.count()
    write = median_ms(lambda: put(connection, next(keys)))
    return write, median_ms(lambda: connection.call("GET", f"/v1/kv/{next(keys) % 100}"))


def cards(count):
    card = (
        "BEGIN:VCARD\r\nVERSION:4.0\r\nUID:bench-{0}\r\n"
        "FN:Person{1} Number{0}\r\nEMAIL:{0}@example.org\r\nEND:VCARD\r\n"
    )
    return "".join(card.format(number, number % 50) for number in range(count)).encode()


def import_cards(node, count):
    """Returns the number of cards that `node` imports in a second."""
    body = cards(count)
    return count / timed(lambda: node.call("POST", "/v1/contacts/import", body, VCARD))


def fill(node, count):
    for first in range(0, count, 1000):
        put_values(node, [f"fill{number}" for number in range(first, first + 1000)], VALUE.decode())


def unsharded():
    what = "reads and writes without a layout"
    goal = "within 2% of the baseline"
    if not OPTIONS.baseline:
        return print_row(what, goal, "not measured: give --baseline")
    figures = {OPTIONS.baseline: [], OPTIONS.program: []}
    for _, program in itertools.product(range(3), figures):
        with running_cluster(1, program=program) as cluster:
            figures[program].append((latencies_ms(cluster.nodes[0])[1], stress(cluster.nodes[0])))
    (old_read, old), (new_read, new) = (
        map(statistics.median, zip(*runs, strict=True)) for runs in figures.values()
    )
    print_row(
        what,
        goal,
        f"{new:.0f} writes/s beside {old:.0f}; "
        f"a read takes {new_read:.3f} ms beside {old_read:.3f}",
    )


def placement():
    with running_cluster(10) as cluster:
        owned = [member["owns"] for member in rebalance(cluster)["members"]]
        print_row(
            "data on each of 10 nodes, with 3 copies",
            "75 or 76 of 253 partitions",
            f"{min(owned)} to {max(owned)}",
        )
        add_node(cluster)
        wait_for_cluster(cluster)
        moved = sum(member["bootstraps"] for member in rebalance(cluster, dry_run=True)["members"])
        print_row("an eleventh node", "moves at most 70 copies", moved)


def forwarding():
    figures = []
    for is_sharded in (False, True):
        with running_cluster(COPIES, gateway=is_sharded) as cluster:
            if is_sharded:
                rebalance(cluster)
            node = cluster.nodes[-1]
            figures.append(
                (
                    *latencies_ms(node),
                    import_cards(node, 2500 * OPTIONS.seconds),
                    stress(node),
                )
            )
    (write, read, imported, rate), (far_write, far_read, far_imported, far_rate) = figures
    more = f"a write {far_write - write:+.2f} ms, a read {far_read - read:+.2f} ms"
    rates = f"{far_rate:.0f} writes/s beside {rate:.0f} ({far_rate / rate:.0%})"
    print_row(
        "a forwarded request, on loopback",
        "at most 0.3 ms more; half the throughput",
        f"{more}; {rates}",
    )
    print_row(
        "import",
        "half the speed",
        f"{far_imported:.0f} cards/s beside {imported:.0f} ({far_imported / imported:.0%})",
    )


def rounds():
    with empty_cluster(OPTIONS.program) as cluster:
        proxies = [Proxy() for _ in range(5)]
        for proxy in proxies:
            weight = 0 if proxy is proxies[-1] else None
            proxy.forward_to(add_node(cluster, advertise_peer=proxy.address, weight=weight).peer)
        gateway = cluster.nodes[-1]
        wait_for_cluster(cluster)
        rebalance(cluster)
        import_cards(gateway, 1000)
        wait_for_cluster(cluster)
        connection = gateway.connect()

        def count(*request):
            """Returns the number of sequential round trips between nodes for a request."""
            times = []
            for delay_s in (DELAY_S, 0):
                for proxy in proxies:
                    proxy.delay_s = delay_s
                times.append(min(timed(lambda: connection.call(*request)) for _ in range(3)))
            return round((times[0] - times[1]) / (2 * DELAY_S))

        def sync(token):
            return "REPORT", BOOK, sync_report(token), REPORT_HEADERS

        page = count("GET", "/v1/contacts?limit=100")
        search = count("GET", "/v1/contacts?q=Person7")
        print_row(
            "a page of 100 contacts, or a search for one word",
            "at most 4 rounds of calls",
            f"{page} and {search}",
        )
        token = ""
        while b".vcf" in (response := connection.call(*sync(token))).body:
            token = response.sync_token()
        print_row("CardDAV sync without changes", "one round of calls", count(*sync(token)))


def listener_delay_ms(cluster, gateway):
    stream = gateway.connect()
    stream.request("GET", "/v1/watch?collection=kv", headers={"Accept": "text/event-stream"})
    events = stream.getresponse()
    writer = cluster.nodes[0].connect()
    delays = []
    for number in range(10 * OPTIONS.seconds):
        key = f"heard-{number}-"
        began = time.perf_counter()
        put(writer, key)
        while key.encode() not in (line := events.readline()):
            if not line:
                raise RuntimeError("the stream has ended")
        delays.append((time.perf_counter() - began) * 1000)
        time.sleep(0.03)
    stream.close()
    return statistics.median(delays), max(delays)


def rebalance_under_load(cluster, gateway):
    """Adds a node while one client writes and another reads changes. Returns a summary."""
    acknowledged = set()
    seen = set()
    errors = {"failed": 0, "gone": 0}
    stop = threading.Event()
    reader = gateway.connect()
    position = None

    def write():
        connection = gateway.connect()
        while not stop.is_set():
            key = f"load-{len(acknowledged) + errors['failed']}"
            try:
                put(connection, key)
                acknowledged.add(key)
            except FAILURES:
                errors["failed"] += 1

    def read_changes():
        """Reads one page, and returns True if it was the last."""
        nonlocal position
        query = {"collection": "kv", "limit": 1000, **({"since": position} if position else {})}
        try:
            page = reader.call("GET", f"/v1/changes?{urllib.parse.urlencode(query)}").json()
        except Refused as error:
            if error.status == 410:
                errors["gone"] += 1
                position = None
            return False
        seen.update(item["key"] for item in page["items"])
        position = page["token"]
        return not page["next"]

    def follow():
        while not stop.wait(0.05):
            read_changes()

    retry("the first changes", read_changes)
    threads = [background(write), background(follow)]
    node = add_node(cluster)
    retry("a new member", lambda: len(cluster.nodes[0].status()["members"]) == len(cluster.nodes))
    rebalance(cluster)
    stop.set()
    for thread in threads:
        thread.join()
    wait_for_cluster(cluster)
    # The first reading may have begun before the last write.
    for _ in range(2):
        retry("the last changes", read_changes)
    stored = set()
    cursor = ""
    while cursor is not None:
        page = node.call(
            "GET", "/v1/kv?prefix=load-&limit=1000" + (cursor and f"&cursor={cursor}")
        ).json()
        stored |= {item["key"] for item in page["items"]}
        cursor = page["next"]
    lost = len(acknowledged - stored)
    missed = len(acknowledged - seen)
    return (
        f"{len(acknowledged)} writes, {errors['failed']} refused: "
        f"{lost} lost, {missed} missed, {errors['gone']} times 410"
    )


def failover_s(cluster, gateway):
    """Kills a replica. Returns the time until the first of 50 successful writes in a row."""
    connection = gateway.connect()
    keys = itertools.count()
    successes = 0
    began = recovered = time.monotonic()
    cluster.nodes[1].kill()
    while successes < 50:
        sent = time.monotonic()
        try:
            put(connection, f"failover-{next(keys)}")
            successes += 1
        except FAILURES:
            successes = 0
        if not successes or time.monotonic() - sent > 0.05:
            recovered = time.monotonic()
    return recovered - began


def faults():
    with running_cluster(4, gateway=True) as cluster:
        gateway = cluster.nodes[-1]
        rebalance(cluster)
        median, slowest = listener_delay_ms(cluster, gateway)
        what = "a change, until a listener on a node without its partition has it"
        print_row(what, "50 ms", f"{median:.1f} ms (median), {slowest:.1f} ms at most")
        fill(gateway, 5000 * OPTIONS.seconds)
        print_row(
            "a rebalance under load",
            "no lost write, no missed change, no 410",
            rebalance_under_load(cluster, gateway),
        )
        print_row(
            "a primary is killed",
            "writes succeed again within 2 s",
            f"{failover_s(cluster, gateway):.2f} s",
        )


def bootstrap():
    count = 50_000 * OPTIONS.seconds
    with running_cluster(1) as cluster:
        fill(cluster.nodes[0], count)
        add_node(cluster)
        exchange = timed(lambda: wait_for_cluster(cluster))
    with running_cluster(1) as cluster:
        rebalance(cluster, 1)
        fill(cluster.nodes[0], count)
        add_node(cluster)
        wait_for_cluster(cluster)
        copy = timed(lambda: rebalance(cluster, 2))
    figure = f"{count / copy:.0f} values/s beside {count / exchange:.0f} ({exchange / copy:.0%})"
    print_row("a bootstrap", "80% of the speed of a first exchange", figure)


def usage(cluster, rate):
    """Writes `rate` values a second through all nodes. Returns the usage and the actual rate."""
    connections = [node.connect() for node in cluster.nodes]
    for connection in connections:
        connection.call("GET", "/ping")
    seconds = OPTIONS.seconds * 2
    written = [0] * len(connections)

    def write(index):
        for number in range(index, rate * seconds, len(connections)):
            time.sleep(max(0, began + number / rate - time.monotonic()))
            put(connections[index], f"cost-{began}-{number}")
            written[index] += 1

    def resource_usage():
        """Returns the disk bytes and CPU seconds of all nodes, and the IP bytes between them."""
        disk = sum(proc(node.process, "io", "write_bytes") for node in cluster.nodes)
        return disk, cluster.cpu_s(), sent_ip_bytes() - sum(map(ip_bytes, connections))

    before = resource_usage()
    began = time.monotonic()
    for thread in [background(write, index) for index in range(len(connections))]:
        thread.join()
    time.sleep(max(0, began + seconds - time.monotonic()))
    after = resource_usage()
    elapsed = time.monotonic() - began
    return [(late - early) / elapsed for early, late in zip(before, after, strict=True)], sum(
        written
    ) / elapsed


def cost():
    print_header(
        "nodes",
        "copies",
        "writes/s",
        "disk, kB",
        "CPU, ms",
        "between nodes, bytes",
        "idle, bytes/s",
        "idle, % of a core",
        "rebalance, s",
    )
    for count, is_sharded in itertools.product(OPTIONS.nodes, (False, True)):
        with running_cluster(count) as cluster:
            rebalance_s = f"{timed(partial(rebalance, cluster)):.0f}" if is_sharded else ""
            # The start and the rebalance cause reports and checkpoints for a while.
            time.sleep(OPTIONS.seconds)
            idle, _ = usage(cluster, 0)
            # The first writes open a connection between each pair of nodes.
            usage(cluster, OPTIONS.rate)
            busy, rate = usage(cluster, OPTIONS.rate)
            disk, cpu, network = (
                (loaded - unloaded) / rate for loaded, unloaded in zip(busy, idle, strict=True)
            )
            copies = f"{COPIES} (layout)" if is_sharded else f"{count} (all)"
            write_cost = [f"{disk / 1000:.1f}", f"{cpu * 1000:.2f}", f"{network:.0f}"]
            idle_cost = [f"{idle[2]:.0f}", f"{idle[1] * 100:.1f}"]
            print_row(count, copies, f"{rate:.0f}", *write_cost, *idle_cost, rebalance_s)


PARTS = {
    part.__name__: part
    for part in (unsharded, placement, forwarding, rounds, faults, bootstrap, cost)
}


def enter_namespace():
    """Runs this script again in a new network namespace, if the system allows one."""
    if NAMESPACE in os.environ:
        set_flags = 0x8914
        up_and_running = 0x41
        fcntl.ioctl(socket.socket(), set_flags, struct.pack("16sH22x", b"lo", up_and_running))
    elif (
        subprocess.run("unshare -rn true", shell=True, capture_output=True, check=False).returncode
        == 0
    ):
        os.execvpe(
            "unshare",
            ["unshare", "-rn", sys.executable, *sys.orig_argv[1:]],
            {**os.environ, NAMESPACE: "1"},
        )
    else:
        print(
            "no network namespace: the bytes between nodes include all traffic of this machine",
            file=sys.stderr,
        )


def parse_options():
    parser = argument_parser(__doc__)
    parser.add_argument("--quick", action="store_true", help="the same as --seconds 2")
    parser.add_argument(
        "--seconds", type=int, default=15, help="the length of a run; the amounts of data follow it"
    )
    parser.add_argument(
        "--nodes",
        type=integer_list,
        default="3,6,12,30",
        help="the sizes of the clusters in the second table",
    )
    parser.add_argument(
        "--rate", type=int, default=100, help="the writes per second in the second table"
    )
    parser.add_argument(
        "--baseline", metavar="PROGRAM", help="an earlier build, for the rates without a layout"
    )
    options = parse_with_parts(parser, PARTS)
    if options.quick:
        options.seconds = 2
    return options


if __name__ == "__main__":
    OPTIONS = parse_options()
    enter_namespace()
    if OPTIONS.parts != ["cost"]:
        print_header("what", "goal", "figure")
    for name, part in PARTS.items():
        if name in OPTIONS.parts:
            part()
