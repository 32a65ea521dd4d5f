"""Measures how the cost of a node grows with its fleet, beside Serf.

    sudo python3 -m benches.system.fleet                            about 35 minutes
    sudo python3 -m benches.system.fleet --sizes 5,12 --seconds 30 idle

join   Hubs without data start at once. Time, memory and connections until they agree.
idle   The same, and then the bytes of an idle hub, and the time until another hub notices that one
       hangs.
serf   The same for Serf (Debian: serf), with its default profile. Keep the machine idle meanwhile.
leaf   The bytes of a leaf of two hubs, while the nodes in turn write 100 bytes every 5 s.
burst  Two hubs and their leaves all write at once. The CPU time until they agree.
chain  Shops with a scope write at once, until both hubs have all. Then each sells every 5 s.
waves  Shops with a scope come in groups, write to one hub, and stop. The last group sells.

Bytes are those of IP packets, sent and received. All traffic is encrypted. Each fleet has its own
network namespace. The fleets of one part start in turn, the largest first, and then wait together.
The script needs Linux, root, and the commands `ip` and `ss`.
"""

import base64
import json
import os
import re
import shutil
import signal
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from itertools import cycle
from pathlib import Path
from statistics import median

from tests.system.support.namespaces import private_network
from tests.system.support.nodes import ENVIRONMENT, FAILURES, Node, cpu_s, new_secret, proc, timed

from .common import (
    argument_parser,
    disk_directory,
    integer_list,
    parse_with_parts,
    print_header,
    print_row,
    spawn,
)

# The lines of a fleet are metered.
COMPRESSING = ENVIRONMENT | {"GRAPEVINE_PEER_COMPRESSION": "true"}
SIZES = {"join": [100], "idle": [5, 10, 50, 100], "leaf": [5, 50, 200], "burst": [48, 200]}
SIZES |= {"chain": [5, 200], "waves": [50, 1000]}
SIZES["serf"] = SIZES["idle"]
# An idle hub repeats its report every 10 minutes, and a leaf gets a report every minute.
IDLE_S = 600
LEAF_S = 120
# After this time, the hubs have closed the links that they needed only to join.
SETTLE_S = 20
LIMIT_S = 300
WRITE_PERIOD_S = 5
DAY_S = 86_400
TCP_IP_HEADER_BYTES = 52
WAVE_SHOPS = 50
SHOP_SCOPE = {"read": ["catalog/"], "write": ["shops/{name}/"]}
# The network is private, so all ports are free.
PEER_PORT = 10_000
CLIENT_PORT = 20_000
# A fleet holds this while it needs the CPU.
CPU = threading.RLock()


def wait_until(what, condition):
    """Asks rarely, because the requests compete with the nodes for the CPU."""
    deadline = time.monotonic() + LIMIT_S
    failure = None
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except FAILURES as error:
            failure = error
        time.sleep(0.25)
    raise RuntimeError(f"{what} did not happen within {LIMIT_S} s") from failure


def output(*command):
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


def mb_a_day(count, seconds):
    return count * DAY_S / seconds / 1e6


def peak_mib(processes, choose=max):
    return choose(proc(process, "status", "VmHWM") for process in processes) / 1024


class Fleet:
    """Hubs and leaves that have joined. The seeds are the first two hubs."""

    def __init__(self, cleanup, program, hubs, leaves=0, **scope):
        self.scope = scope
        directory = cleanup.enter_context(disk_directory())
        secret = new_secret(program, f"{directory}/secret")
        self.nodes = []
        for number in range(hubs + leaves):
            node = Node(
                program,
                directory,
                f"node-{number}",
                http=f"127.0.0.1:{CLIENT_PORT + number}",
                peer=f"127.0.0.1:{PEER_PORT + number}",
                seed=",".join(seed.peer for seed in self.nodes[:2]) or None,
                cluster_secret_file=secret if number < hubs else None,
            )
            node.timeout_s = LIMIT_S
            cleanup.callback(node.kill)
            self.nodes.append(node)
        self.hubs = self.nodes[:hubs]
        with CPU:
            self.join_s = timed(self.join)
            self.join_cpu_s = self.cpu_s()
            if not scope:
                self.check_roots()

    @property
    def processes(self):
        return [node.process for node in self.nodes]

    def join(self):
        for node in self.nodes[:2]:
            node.start(env=COMPRESSING)
        if leaves := self.nodes[len(self.hubs) :]:
            invitation = self.hubs[0].invite_leaves(len(leaves), **self.scope)
            for node in leaves:
                node.settings["join"] = invitation
        for node in self.nodes[2:]:
            node.spawn(env=COMPRESSING, stdout=subprocess.DEVNULL)
        for hub in self.hubs:
            wait_until("the join", lambda hub=hub: len(hub.alive()) == len(self.nodes))
        self.converge()

    def converge(self):
        path = "/v1/cluster/convergence?wait=30s"
        wait_until("convergence", lambda: self.hubs[0].call("GET", path))

    def check_roots(self):
        def roots():
            return {node.status()["node"]["root"] for node in self.nodes}

        wait_until("equal digests", lambda: len(roots()) == 1)

    def cpu_s(self):
        return sum(map(cpu_s, self.processes))

    def connections(self):
        """Returns the IP bytes of each link, by the id of the process that dialled and its port."""
        ports = f"dport >= :{PEER_PORT} and dport < :{CLIENT_PORT}"
        counts = {}
        for line in output("ss", "-tinpHO", "state", "established", ports).splitlines():
            payload = sum(map(int, re.findall(r"\bbytes_(?:sent|received):(\d+)", line)))
            packets = sum(map(int, re.findall(r"\bsegs_(?:out|in):(\d+)", line)))
            if owner := re.search(r"pid=(\d+)", line):
                counts[int(owner[1]), line.split()[2]] = payload + packets * TCP_IP_HEADER_BYTES
        return counts

    def settle(self):
        """Returns the figures of the join."""
        time.sleep(SETTLE_S)
        return {
            "join, s": self.join_s,
            "join, CPU s": self.join_cpu_s,
            "connections": len(self.connections()),
            "median node, MiB": peak_mib(self.processes, median),
            "largest node, MiB": peak_mib(self.processes),
        }


def idle_figures(processes, seconds, is_last_dead):
    """Counts the bytes of the average node. Then stops the last one, whose sockets stay open."""

    def loopback_bytes():
        return int(re.search(r"lo:\s*(\d+)", Path("/proc/thread-self/net/dev").read_text())[1])

    before = loopback_bytes()
    time.sleep(seconds)
    # One node sends each packet, and another receives it.
    count = 2 * (loopback_bytes() - before) / len(processes)
    assert not is_last_dead()
    processes[-1].send_signal(signal.SIGSTOP)
    return {
        "measured, s": seconds,
        "MB a day": mb_a_day(count, seconds),
        "failure noticed, s": timed(lambda: wait_until("the detection", is_last_dead)),
    }


def join(cleanup, options, size):
    return Fleet(cleanup, options.program, size).settle()


def idle(cleanup, options, size):
    fleet = Fleet(cleanup, options.program, size)
    return fleet.settle() | idle_figures(
        fleet.processes,
        options.seconds or IDLE_S,
        lambda: fleet.hubs[-1].name not in fleet.hubs[0].alive(),
    )


def serf(cleanup, options, size):
    key = base64.b64encode(os.urandom(32)).decode()

    def start(number):
        command = ["serf", "agent", f"-node=node-{number}", f"-encrypt={key}"]
        command += [f"-bind=127.0.0.1:{PEER_PORT + number}"]
        command += [f"-rpc-addr=127.0.0.1:{CLIENT_PORT + number}"]
        command += [f"-retry-join=127.0.0.1:{PEER_PORT}", "-retry-interval=1s"]
        return spawn(cleanup, command)

    def alive():
        members = output("serf", "members", "-status=alive", f"-rpc-addr=127.0.0.1:{CLIENT_PORT}")
        return len(members.splitlines())

    with CPU:
        processes = [start(number) for number in range(size)]
        wait_until("the join of Serf", lambda: alive() == size)
    time.sleep(SETTLE_S)
    memory = {"largest node, MiB": peak_mib(processes)}
    return memory | idle_figures(processes, options.seconds or IDLE_S, lambda: alive() < size)


def put(connection, key):
    connection.call("PUT", f"/v1/kv/{key}", os.urandom(50).hex())


def leaf(cleanup, options, size):
    fleet = Fleet(cleanup, options.program, 2, size)
    # Only a node that has written has entries in the version vectors.
    with CPU:
        for node in fleet.nodes:
            put(node, node.name)
        fleet.converge()
    writers = cycle(fleet.nodes)
    time.sleep(SETTLE_S)
    seconds = options.seconds or LEAF_S
    before = fleet.connections()
    began = time.monotonic()
    for due_s in range(WRITE_PERIOD_S, seconds + 1, WRITE_PERIOD_S):
        put(next(writers), f"price:{due_s}")
        time.sleep(max(0, began + due_s - time.monotonic()))
    after = fleet.connections()
    hubs = {hub.process.pid for hub in fleet.hubs}
    links = [link for link in before.keys() & after.keys() if link[0] not in hubs]
    assert 2 * len(links) > size, "most leaves have lost their connection"
    fleet.check_roots()
    return {
        "join, s": fleet.join_s,
        "largest node, MiB": peak_mib(fleet.processes),
        "measured, s": seconds,
        "MB a day": mb_a_day(median(after[link] - before[link] for link in links), seconds),
    }


def burst(cleanup, options, size):
    keys = options.keys or (300 if size <= 50 else 20)

    def write(node):
        with closing(node.connect()) as connection:
            for number in range(keys):
                put(connection, f"{node.name}:{number}")

    def dropped_pushes(hub):
        metrics = hub.call("GET", "/metrics").body.decode()
        return int(re.search(r"^grapevine_sync_pushes_dropped_total (\d+)", metrics, re.M)[1])

    # No other fleet runs meanwhile, not even an idle one.
    cleanup.enter_context(CPU)
    fleet = Fleet(cleanup, options.program, 2, size)
    cpu_before_s = fleet.cpu_s()
    began = time.monotonic()
    with ThreadPoolExecutor(len(fleet.nodes)) as writers:
        list(writers.map(write, fleet.nodes))
    fleet.converge()
    figures = {
        "keys of each node": keys,
        "until they agree, s": time.monotonic() - began,
        "CPU s": fleet.cpu_s() - cpu_before_s,
        "dropped pushes": sum(map(dropped_pushes, fleet.hubs)),
        "largest node, MiB": peak_mib(fleet.processes),
    }
    fleet.check_roots()
    return figures


def chain(cleanup, options, size):
    keys = options.keys or 20

    def write(shop):
        with closing(shop.connect()) as connection:
            for number in range(keys):
                put(connection, f"shops/{shop.name}/{number}")

    def count(hub):
        total, cursor = 0, ""
        while cursor is not None:
            page = hub.call("GET", f"/v1/kv?prefix=shops/&limit=1000{cursor}").json()
            total += len(page["items"])
            cursor = page["next"] and f"&cursor={page['next']}"
        return total

    def disk_kb(shop):
        return sum(file.stat().st_blocks for file in shop.data.iterdir()) * 512 / 1000

    cleanup.enter_context(CPU)
    fleet = Fleet(cleanup, options.program, 2, size, **SHOP_SCOPE)
    shops = fleet.nodes[2:]
    time.sleep(SETTLE_S)
    began = time.monotonic()
    with ThreadPoolExecutor(size) as writers:
        list(writers.map(write, shops))
    for hub in fleet.hubs:
        wait_until("the upload", lambda hub=hub: count(hub) == size * keys)
    figures = {"keys of each shop": keys, "until the hubs have all, s": time.monotonic() - began}
    fleet.converge()
    time.sleep(SETTLE_S)

    seconds = options.seconds or LEAF_S
    before = fleet.connections()
    hub_cpu_s = sum(cpu_s(hub.process) for hub in fleet.hubs)
    began = time.monotonic()
    sales = seconds // WRITE_PERIOD_S * size
    for sale, shop in zip(range(sales), cycle(shops), strict=False):
        put(shop, f"shops/{shop.name}/sale-{sale}")
        time.sleep(max(0, began + (sale + 1) * seconds / sales - time.monotonic()))
    after = fleet.connections()
    hub_cpu_s = sum(cpu_s(hub.process) for hub in fleet.hubs) - hub_cpu_s
    hubs = {hub.process.pid for hub in fleet.hubs}
    links = [link for link in before.keys() & after.keys() if link[0] not in hubs]
    assert 2 * len(links) > size, "most shops have lost their connection"
    figures |= {
        "line of a shop, MB a day": mb_a_day(
            median(after[link] - before[link] for link in links), seconds
        ),
        "largest hub, MiB": peak_mib(hub.process for hub in fleet.hubs),
        "CPU of both hubs for a sale, ms": hub_cpu_s * 1000 / sales,
    }
    for shop in shops:
        shop.stop()
    return figures | {"disk of a shop, kB": median(map(disk_kb, shops))}


def waves(cleanup, options, size):
    keys = options.keys or 20

    def fill(shop):
        write = {"collection": "kv", "op": "put", "text": "1"}
        writes = [write | {"key": f"shops/{shop.name}/{number}"} for number in range(keys)]
        request = "POST", "/v1/batch", {"writes": writes}, {"Grapevine-Write-Concern": "all"}
        shop.start(env=COMPRESSING)
        wait_until("the start", lambda: shop.call("GET", "/readyz"))
        wait_until("the upload", lambda: shop.call(*request))

    cleanup.enter_context(CPU)
    directory = cleanup.enter_context(disk_directory())
    secret = new_secret(options.program, f"{directory}/secret")
    hub = Node(options.program, directory, "hub", cluster_secret_file=secret, new_cluster="true")
    cleanup.callback(hub.kill)
    hub.start(env=COMPRESSING).wait_until_ready()
    invitation = hub.invite_leaves(size, **SHOP_SCOPE)
    shops, hub_cpu_s = [], [cpu_s(hub.process)]
    for first in range(0, size, WAVE_SHOPS):
        for shop in shops:
            shop.kill()
            shutil.rmtree(shop.data)
        names = [f"shop-{number}" for number in range(first, min(size, first + WAVE_SHOPS))]
        shops = [Node(options.program, directory, name, join=invitation) for name in names]
        for shop in shops:
            cleanup.callback(shop.kill)
        with ThreadPoolExecutor(8) as threads:
            list(threads.map(fill, shops))
        hub_cpu_s.append(cpu_s(hub.process))
    time.sleep(SETTLE_S)

    def cpu_for(sales):
        before_s = cpu_s(hub.process)
        began = time.monotonic()
        for sale, shop in zip(range(sales), cycle(shops), strict=False):
            put(shop, f"shops/{shop.name}/sale-{sale}")
            time.sleep(max(0, began + (sale + 1) * seconds / sales - time.monotonic()))
        time.sleep(max(0, began + seconds - time.monotonic()))
        return cpu_s(hub.process) - before_s

    seconds = options.seconds or 60
    sales = 20 * seconds
    idle_s = cpu_for(0)
    return {
        "keys of each shop": keys,
        "first 100 joins, CPU s": hub_cpu_s[:3][-1] - hub_cpu_s[0],
        "last 100 joins, CPU s": hub_cpu_s[-1] - hub_cpu_s[-3:][0],
        "hub, MiB": proc(hub.process, "status", "VmRSS") / 1024,
        "idle hub, % of a core": 100 * idle_s / seconds,
        "CPU for a sale, ms": (cpu_for(sales) - idle_s) * 1000 / sales,
        "position, bytes": len(hub.call("GET", "/v1/changes?prefix=catalog/").json()["token"]),
    }


def run(measure, options, size):
    with private_network(), ExitStack() as cleanup:
        figures = measure(cleanup, options, size)
    figures = {name: round(value, 1) for name, value in figures.items()}
    print(measure.__name__, size, json.dumps(figures), flush=True)
    return figures


def run_part(measure, options, sizes):
    """Returns the figures by size. A namespace belongs to a thread."""
    runs = {}
    with ThreadPoolExecutor(len(sizes)) as threads:
        for size in sorted(sizes, reverse=True):
            runs[size] = threads.submit(run, measure, options, size)
            # This fleet takes the CPU before the next one asks for it.
            time.sleep(0.5)
    return {str(size): future.result() for size, future in runs.items()}


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--sizes", type=integer_list, help=f"hubs or leaves; default: {SIZES}")
    parser.add_argument("--seconds", type=int, help=f"default: {IDLE_S} idle, {LEAF_S} leaf")
    parser.add_argument("--keys", type=int, help="in a burst; default: 300, or 20 above 50 leaves")
    options = parse_with_parts(parser, SIZES)
    measures = {"join": join, "idle": idle, "serf": serf, "leaf": leaf, "burst": burst}
    measures |= {"chain": chain, "waves": waves}
    for part in options.parts:
        if part == "join" and "idle" in options.parts:
            continue
        if part == "serf" and not shutil.which("serf"):
            print("SKIPPED: Serf is not installed")
            continue
        results = run_part(measures[part], options, options.sizes or SIZES[part])
        print_header(part, *next(iter(results.values())))
        for size, figures in reversed(results.items()):
            print_row(size, *(f"{value:,g}" for value in figures.values()))


if __name__ == "__main__":
    main()
