"""Measures each kind of operation at three sizes of the store.

    python3 -m benches.system.growth            about 12 minutes, and 8 GB of disk
    python3 -m benches.system.growth --keys 10000,100000,1000000 --seconds 5
    python3 -m benches.system.growth ../old/grapevine target/production/grapevine

Each program gets its own columns. It needs wrk. The row with a slow disk needs root
and the blkio controller of cgroup v1, and says SKIPPED without them.
"""

import contextlib
import os
import random
import re
import subprocess
import time
from functools import partial
from pathlib import Path

from tests.system.support.nodes import Node, Redis, cpu_s, proc, timed

from .common import (
    RELEASE_PROGRAM,
    WRK_SCRIPTS,
    argument_parser,
    disk_directory,
    integer_list,
    print_header,
    print_row,
    session_tokens,
    wrk_environment,
)

BLKIO = "/sys/fs/cgroup/blkio"
SLOW_READS_PER_SECOND = 50


class MeasuredNode(Node):
    """A node with one open connection for each protocol."""

    timeout_s = 3600
    tokens = ()

    def start(self):
        super().start()
        self.commands = Redis(self)
        self.requests = self.connect()
        return self

    def call(self, *request):
        try:
            return self.requests.call(*request).body
        except ConnectionError:  # The node closes idle connections.
            return self.requests.call(*request).body

    def disk_writes(self):
        """Returns the bytes written to the disk. `/proc` counts whole cache pages instead."""
        device = os.stat(self.data).st_dev
        try:
            with open(
                f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat", encoding="ascii"
            ) as file:
                return int(file.read().split()[6]) * 512
        except FileNotFoundError:
            return proc(self.process, "io", "wchar")

    def cpu_ms(self, request):
        """Returns the node's CPU time for one call of `request`, which gets a random number."""
        before = cpu_s(self.process)
        deadline = time.monotonic() + OPTIONS.seconds / 10
        count = 0
        while count < 3 or time.monotonic() < deadline:
            request(random.randrange(1 << 60))
            count += 1
        return f"{(cpu_s(self.process) - before) * 1000 / count:.2f}"

    def load(self, script, keys, seconds, connections=64):
        """Starts wrk. `finish` waits for its result."""
        command = ["wrk", f"-t{min(2, connections)}", f"-c{connections}", f"-d{seconds}s"]
        command += ["--latency", "--timeout", "60s"]
        command += ["-s", f"{WRK_SCRIPTS}/{script}.lua", f"http://{self.http}"]
        return subprocess.Popen(
            command, stdout=subprocess.PIPE, text=True, env=wrk_environment(keys, self.tokens)
        )

    def memtable_rows(self):
        metrics = self.call("GET", "/metrics")
        return float(re.search(rb"^grapevine_store_memtable_rows (\S+)", metrics, re.M)[1])

    def wait_for_flush(self):
        # An idle node keeps up to 8 MiB of rows in its memtable.
        while self.memtable_rows() > 60_000:
            time.sleep(0.1)

    def fill(self, keys):
        filler = self.load("fill", keys, 3600, 2)
        for last in (keys - 1, keys - 1001):  # Each thread writes one of them last.
            while not self.commands.send("EXISTS", f"key:{last:012}"):
                time.sleep(0.2)
        filler.kill()
        self.wait_for_flush()

    def restart_cold(self):
        self.stop()
        with open(f"{self.data}/data.redb", "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        self.start()

    def warm(self):
        with open(f"{self.data}/data.redb", "rb") as file:
            while file.read(1 << 20):
                pass


def finish(load):
    """Returns the number of requests, their rate, and the 99th percentile in milliseconds."""
    text = load.communicate()[0]
    if "Non-2xx" in text:
        raise RuntimeError(text)
    p99, unit = re.search(r"99%\s+([\d.]+)(\w+)", text).groups()
    count = re.search(r"(\d+) requests in", text)[1]
    rate = re.search(r"Requests/sec:\s+(\S+)", text)[1]
    return (
        int(count),
        float(rate),
        float(p99) * {"us": 0.001, "ms": 1, "s": 1000, "m": 60_000}[unit],
    )


@contextlib.contextmanager
def slow_disk(node):
    """Lets the node read from its disk only once in 20 ms."""
    device = os.stat(node.data).st_dev
    group = f"{BLKIO}/grapevine-growth-{os.getpid()}"

    os.mkdir(group)
    try:
        limit = f"{os.major(device)}:{os.minor(device)} {SLOW_READS_PER_SECOND}"
        Path(f"{group}/blkio.throttle.read_iops_device").write_text(limit)
        Path(f"{group}/cgroup.procs").write_text(str(node.process.pid))
        yield
    finally:
        Path(f"{BLKIO}/cgroup.procs").write_text(str(node.process.pid))
        os.rmdir(group)


def beside_slow_reads(node, keys):
    """Returns the p99 of `/ping` and of a cached read, while 16 clients wait for the disk."""
    node.restart_cold()
    paths = ["/ping", f"/v1/kv/key:{0:012}"]
    times = [[], []]
    node.call("GET", paths[1])
    try:
        with slow_disk(node):
            load = node.load("get", keys, OPTIONS.seconds // 2, 16)
            while load.poll() is None:
                for path, samples in zip(paths, times, strict=True):
                    samples.append(timed(partial(node.call, "GET", path)) * 1000)
                time.sleep(0.002)
    except OSError:
        return "SKIPPED"
    return " and ".join(f"{sorted(samples)[len(samples) * 99 // 100]:.1f}" for samples in times)


def store(node, keys):
    seconds = OPTIONS.seconds

    def key(number):
        return f"key:{number % keys:012}"

    yield "keys loaded in a second", f"{keys / timed(lambda: node.fill(keys)):.0f}"
    node.tokens = session_tokens(node)
    node.restart_cold()
    yield "GET/s, cold page cache", f"{finish(node.load('get', keys, seconds // 2))[1]:.0f}"
    yield "p99 of `/ping` and a cached GET beside a slow disk, ms", beside_slow_reads(node, keys)
    node.warm()
    yield "GET/s", f"{finish(node.load('get', keys, seconds // 2))[1]:.0f}"
    before = node.disk_writes()
    # A large store needs longer until the flusher sets the pace.
    count, rate, p99 = finish(node.load("put", keys, seconds * (6 if keys > 1_000_000 else 1)))
    node.wait_for_flush()
    yield "durable PUT/s", f"{rate:.0f}"
    yield "p99 of those, ms", f"{p99:.1f}"
    yield "bytes written for each PUT", f"{(node.disk_writes() - before) / count:.0f}"
    yield "largest memory, MiB", f"{proc(node.process, 'status', 'VmHWM') / 1024:.0f}"
    yield (
        "CPU ms: a page of 100 keys",
        node.cpu_ms(lambda n: node.call("GET", f"/v1/kv?limit=100&prefix={key(n)[:-2]}")),
    )
    yield (
        "CPU ms: `INCR` of a new key",
        node.cpu_ms(lambda n: node.commands.send("INCR", f"new:{n}")),
    )
    yield (
        "CPU ms: a new contact",
        node.cpu_ms(lambda n: node.call("POST", "/v1/contacts", {"name": f"Ada {n}"})),
    )
    yield "CPU ms: `DBSIZE`", node.cpu_ms(lambda _: node.commands.send("DBSIZE"))
    load = node.load("put", keys, seconds)
    time.sleep(seconds * 0.8)
    node.kill()
    load.kill()
    yield "start after `kill -9` under load, s", f"{timed(node.start):.1f}"


def table(sizes):
    rows = {}
    columns = [(size, program) for size in sizes for program in OPTIONS.programs]
    for column in columns:
        size, program = column
        with disk_directory() as directory:
            node = MeasuredNode(program, directory, "growth", os.devnull, redis="127.0.0.1:0")
            try:
                for name, figure in store(node.start(), size):
                    rows.setdefault(name, {})[column] = figure
            finally:
                node.kill()

    def title(size, program):
        return f"{size:,} keys" + (f", {program}" if len(OPTIONS.programs) > 1 else "")

    print_header("", *(title(*column) for column in columns))
    for name, figures in rows.items():
        print_row(name, *(figures.get(column, "") for column in columns))


def parse_options():
    parser = argument_parser(__doc__, program=None)
    parser.add_argument("programs", nargs="*", default=[RELEASE_PROGRAM])
    parser.add_argument(
        "--keys", type=integer_list, default="100000,1000000,10000000", help="multiples of 2,000"
    )
    parser.add_argument("--seconds", type=int, default=10, help="the length of a run")
    return parser.parse_args()


if __name__ == "__main__":
    OPTIONS = parse_options()
    table(OPTIONS.keys)
