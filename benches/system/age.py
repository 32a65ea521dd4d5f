"""Compares the costs of an old and a new cluster, and measures counters and idle nodes.

    python3 -m benches.system.age                  all parts: about 40 minutes
    python3 -m benches.system.age --seconds 30 --starts 1000 starts layout

    starts    three nodes, one of them a leaf, after many starts and a crash loop
    layout    the same history in a sharded cluster
    idle      a single node: its wake-ups, and its CPU time with many channels
    counts    increments of one counter with idempotency keys, compared with PUTs of new keys
    burst     36 nodes converge with twice their idle CPU time (needs root and cgroup v1)

The starts are simulated: cargo runs `tests/cluster/membership/incarnations/history.rs` to write
their history.
"""

import contextlib
import os
import random
import re
import selectors
import socket
import subprocess
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.system.support.nodes import (
    ENVIRONMENT,
    Cluster,
    Node,
    Redis,
    host_and_port,
    proc,
    retry,
    timed,
)

from .common import argument_parser, converge, parse_with_parts, put_values, wait_for_convergence

CONNECTIONS = 48
TURNS = 10
AGED_COUNTER = "/v1/counters/aged"


@contextlib.contextmanager
def running_cluster(settings: list[dict[str, object]], is_old: bool = False) -> Iterator[Cluster]:
    """Starts a node for each item of `settings`. With `is_old`, the first one has a history."""
    with tempfile.TemporaryDirectory() as directory, Cluster(Path(directory)) as cluster:
        for index, node_settings in enumerate(settings):
            # The cluster keeps the default name, and not that of its random directory.
            cluster.add(f"n{index}", cluster=None, **node_settings)
        if is_old:
            write_history(cluster.nodes[0])
        for node in cluster.nodes:
            cluster.launch(node, OPTIONS.program)
        converge(cluster.nodes[0], len(cluster.nodes))
        yield cluster


def write_history(node: Node) -> None:
    history = {"HISTORY_DIRECTORY": node.data, "STARTS": OPTIONS.starts, "CRASHES": OPTIONS.crashes}
    command = [*OPTIONS.tests.split(), "--ignored", "write_a_history"]
    subprocess.run(command, env=ENVIRONMENT | history, check=True, stdout=subprocess.DEVNULL)


def shard(node: Node) -> None:
    body = {"replication_factor": 2}
    retry("a layout", lambda: node.call("POST", "/v1/cluster/rebalance", body))
    retry("its moves", lambda: node.call("GET", "/v1/cluster/layout").json()["settled"])


def cpu_ms(cluster: Cluster) -> float:
    return 1000 * cluster.cpu_s()


def cost_ms(cluster: Cluster, work: Callable[[], object], times: int = 1) -> float:
    """Returns the CPU time of all nodes for one call of `work`."""
    before = cpu_ms(cluster)
    for _ in range(times):
        work()
    return (cpu_ms(cluster) - before) / times


def memory_mib(node):
    return proc(node.process, "status", "VmRSS") / 1024


def metric(node, pattern):
    text = node.call("GET", "/metrics").body.decode()
    return sum(map(float, re.findall(rf"^grapevine_{pattern}(?:{{.*}})? (\S+)$", text, re.M)))


def requests(cluster):
    """Returns the name, the count and the function of each kind of request."""
    one, other = (node.connect() for node in cluster.nodes[:2])

    def put(**headers):
        return one.call("PUT", f"/v1/kv/{uuid.uuid4()}", "value", headers)

    def new_key():
        return {"Idempotency-Key": str(uuid.uuid4())}

    def any_key():
        return f"/v1/kv/k{random.randrange(600)}"

    response = put_values(one, [f"k{number}" for number in range(600)], "x")
    session = {"Grapevine-Token": response.headers["Grapevine-Token"]}
    retry("the session", lambda: other.call("GET", "/v1/kv?limit=1", None, session))
    position = retry("all changes", cluster.nodes[1].changes)[1]

    def follow():
        nonlocal position
        put()
        position = other.call("GET", f"/v1/changes?since={position}").json()["token"]

    return [
        ("PUT, then the changes", 200, follow),
        ("GET", 2000, lambda: other.call("GET", any_key())),
        (
            "GET with the session of another node",
            500,
            lambda: other.call("GET", any_key(), None, session),
        ),
        ("PUT", 1000, put),
        ("PUT on two replicas", 500, lambda: put(**{"Grapevine-Write-Concern": "2"})),
        ("increment", 500, lambda: one.call("POST", "/v1/counters/new/increment")),
        # Before the counts, because the flush that follows them is no cost of a read.
        (
            "first 10 GETs where every start has counted",
            TURNS,
            lambda: other.call("GET", AGED_COUNTER),
        ),
        ("later GETs of that counter", 2000, lambda: other.call("GET", AGED_COUNTER)),
        (
            "increment where every start has counted",
            1000,
            lambda: one.call("POST", f"{AGED_COUNTER}/increment"),
        ),
        (
            "the same with an idempotency key",
            1000,
            lambda: one.call("POST", f"{AGED_COUNTER}/increment", None, new_key()),
        ),
    ]


def exchange_bundle(cluster):
    token, bundle = (f"{cluster.directory}/{name}" for name in ("token", "bundle"))
    for index, *words in [
        (1, "token", "-o", token),
        (0, "export", "--since", token, "-o", bundle),
        (1, "import", bundle),
    ]:
        command = [
            OPTIONS.program,
            "bundle",
            *words,
            "--node",
            f"http://{cluster.nodes[index].http}",
        ]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL, env=ENVIRONMENT)
    return os.path.getsize(token), os.path.getsize(bundle)


def row(name, new, old):
    print(
        f"{name:52} {new:12.2f} {old:12.2f} {old / new if new else float('nan'):7.2f}", flush=True
    )


def starts(has_layout=False):
    settings = [{}, {}, {} if has_layout else {"link": "metered"}]
    print(f"{'':52} {'new':>12} {'old':>12}   ratio")
    with running_cluster(settings) as new, running_cluster(settings, is_old=True) as old:

        def both(measure):
            return [measure(new), measure(old)]

        for cluster in (new, old):
            cluster.nodes[0].call("POST", f"{AGED_COUNTER}/increment")
            if has_layout:
                shard(cluster.nodes[0])
        # The first rounds of the background work raise the horizon over the whole history.
        time.sleep(OPTIONS.warm_up)
        both(lambda cluster: wait_for_convergence(cluster.nodes[0]))

        def traffic(cluster):
            return metric(cluster.nodes[2], r"sync_(?:sent|received)_bytes_total")

        sent = both(traffic)
        cpu = both(cpu_ms)
        time.sleep(OPTIONS.seconds)

        def rates(measure, before):
            return [
                (now - start) / OPTIONS.seconds
                for now, start in zip(both(measure), before, strict=True)
            ]

        row("idle, CPU ms a second", *rates(cpu_ms, cpu))
        row("idle, bytes a second of the third node", *rates(traffic, sent))
        row("memory of a node, MiB", memory_mib(new.nodes[0]), memory_mib(old.nodes[0]))
        for (name, times, on_new), (*_, on_old) in zip(*both(requests), strict=True):
            # The clusters take turns, because the speed of a shared machine changes.
            turns = [
                (cost_ms(new, on_new, times // TURNS), cost_ms(old, on_old, times // TURNS))
                for _ in range(TURNS)
            ]
            row(f"{name}, CPU ms", *(sum(costs) / TURNS for costs in zip(*turns, strict=True)))
        if not has_layout:
            for sizes in zip(
                ["a bundle token, bytes", "a bundle without news, bytes"],
                *both(exchange_bundle),
                strict=True,
            ):
                row(*sizes)


def layout():
    starts(has_layout=True)


def idle():
    with running_cluster([{"redis": "127.0.0.1:0"}]) as cluster:
        [node] = cluster.nodes

        def switches():
            threads = Path(f"/proc/{node.process.pid}/task").glob("*/status")
            return {
                thread: int(re.search(r"^voluntary\w+:\s+(\d+)", thread.read_text(), re.M)[1])
                for thread in threads
            }

        for channels in (0, 30_000):
            for first in range(0, channels, 1000):
                Redis(node).pipeline(
                    [("PUBLISH", f"result-{first + n}", "done") for n in range(1000)]
                )
            time.sleep(OPTIONS.warm_up / 2)
            before = switches()
            idle_ms = cost_ms(cluster, lambda: time.sleep(OPTIONS.seconds))
            wakes = sum(count - before.get(thread, 0) for thread, count in switches().items())
            print(
                f"{channels} channels: {wakes / OPTIONS.seconds:.1f} wake-ups, "
                f"{idle_ms / OPTIONS.seconds:.2f} CPU ms a second"
            )


def load(nodes, head, seconds):
    """Sends requests over many connections; `{}` in `head` is a new UUID. Returns their number."""
    selector = selectors.DefaultSelector()
    done = 0
    end = time.monotonic() + seconds

    def send(connection):
        request = f"{head.format(uuid.uuid4())}\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n"
        connection.sendall(request.encode())

    for number in range(CONNECTIONS):
        connection = socket.create_connection(host_and_port(nodes[number % len(nodes)].http))
        selector.register(connection, selectors.EVENT_READ)
        send(connection)
    while selector.get_map():
        for key, _ in selector.select():
            response = key.fileobj.recv(4096)
            assert response.startswith(b"HTTP/1.1 2"), response
            done += 1
            if time.monotonic() < end:
                send(key.fileobj)
            else:
                selector.unregister(key.fileobj).fileobj.close()
    return done


def counts():
    seconds = OPTIONS.seconds
    with running_cluster([{}] * 3) as cluster:
        puts = load(cluster.nodes, "PUT /v1/kv/{} HTTP/1.1", seconds)
        print(f"{puts / seconds:.0f} PUTs a second")
    with running_cluster([{"idempotency_keys_s": 2 * seconds}] * 3) as cluster:
        nodes = cluster.nodes
        total = 0
        for _ in range(OPTIONS.periods):
            done = load(
                nodes, "POST /v1/counters/sold/increment HTTP/1.1\r\nIdempotency-Key: {}", seconds
            )
            total += done
            disk = sum(file.stat().st_blocks for file in nodes[0].data.rglob("*")) / 2048
            keys = metric(nodes[0], "idempotency_keys")
            memory = memory_mib(nodes[0])
            print(
                f"{done / seconds:.0f} a second ({done / puts:.2f}), {keys:.0f} keys, "
                f"{memory:.0f} MiB, {disk:.0f} MiB on disk",
                flush=True,
            )
        wait_for_convergence(nodes[0])
        assert [node.call("GET", "/v1/counters/sold").json()["value"] for node in nodes] == [
            total
        ] * 3


def burst():
    group = Path(f"/sys/fs/cgroup/cpu/grapevine-{os.getpid()}")
    if not os.access(group.parent, os.W_OK):
        return print("skipped: it needs root and /sys/fs/cgroup/cpu")
    with contextlib.ExitStack() as cleanup:
        group.mkdir()
        # The group can be removed only after its nodes have ended.
        cleanup.callback(group.rmdir)
        cluster = cleanup.enter_context(running_cluster([{}] * 36))
        nodes = cluster.nodes
        time.sleep(15)
        cores = cost_ms(cluster, lambda: time.sleep(10)) / 10_000
        for node in nodes:
            (group / "cgroup.procs").write_text(str(node.process.pid))
        with ThreadPoolExecutor(36) as pool:
            writing = timed(
                lambda: list(
                    pool.map(lambda n: nodes[n % 36].call("PUT", f"/v1/kv/{n}", "x"), range(1500))
                )
            )
        (group / "cpu.cfs_quota_us").write_text(str(int(2 * cores * 100_000)))
        print(
            f"idle at {cores:.2f} cores; 1,500 writes in {writing:.0f} s, then twice that CPU time",
            flush=True,
        )
        print(f"the nodes agree after {timed(lambda: wait_for_convergence(nodes[0])):.0f} s")


PARTS = {part.__name__: part for part in (starts, layout, idle, counts, burst)}


def parse_options():
    parser = argument_parser(__doc__)
    parser.add_argument(
        "--tests", default="cargo test --workspace --test cluster --", help="runs the cluster tests"
    )
    parser.add_argument("--starts", default="5000", help="earlier starts with writes")
    parser.add_argument("--crashes", default="100000", help="earlier starts without writes")
    parser.add_argument(
        "--warm-up", type=int, default=150, help="seconds before an idle cost is measured"
    )
    parser.add_argument("--seconds", type=int, default=60, help="the length of a measurement")
    parser.add_argument(
        "--periods", type=int, default=15, help="the number of measurements of counts"
    )
    return parse_with_parts(parser, PARTS)


if __name__ == "__main__":
    OPTIONS = parse_options()
    for name in OPTIONS.parts:
        print(f"== {name}", flush=True)
        PARTS[name]()
