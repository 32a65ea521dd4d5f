"""Measures one node with default settings that many devices follow, each with its own token.

All times are CPU time of the node, unless the row says otherwise. It fails if a device misses its
change, or gets one of another device.
"""

import asyncio
import re
import resource
import time
from contextlib import ExitStack, closing

from tests.system.support.nodes import cpu_s, host_and_port, new_secret

from .common import argument_parser, disk_directory, print_header, print_row, put_values, start_node

BATCH = 1_000
RETRY_AFTER_S = 1


class Device:
    """Follows the keys that its token allows."""

    def __init__(self, node, admin, number):
        self.address = host_and_port(node.http)
        self.prefix = f"users/{number}/"
        right = {"role": "write", "collection": "kv", "prefix": self.prefix}
        self.token = admin.call("POST", "/v1/tokens", right).json()["token"]
        self.position = None
        self.writer = None
        self.retries = 0

    async def connect(self, missed=None):
        """Opens the stream, and reads until it has a position and the key `missed`."""
        since = f"?since={self.position}" if self.position else ""
        request = f"GET /v1/watch{since} HTTP/1.0\r\nAuthorization: Bearer {self.token}\r\n"
        while True:
            reader, self.writer = await asyncio.open_connection(*self.address)
            self.writer.write(f"{request}Host: localhost\r\n\r\n".encode())
            status = int((await reader.readuntil(b"\r\n\r\n")).split()[1])
            if status == 200:
                break
            assert status in (503, 504), status
            self.writer.close()
            self.retries += 1
            await asyncio.sleep(RETRY_AFTER_S)
        while missed or not self.position:
            event = (await reader.readuntil(b"\n\n")).decode()
            if key := re.search(r'"key":"(.*?)"', event):
                assert key[1] == self.prefix + missed, event
                missed = None
            if position := re.search(r"^id: (.*)", event, re.M):
                self.position = position[1]


def fill(node, keys):
    """Writes `keys`, and waits until the node is idle again."""
    for start in range(0, len(keys), BATCH):
        put_values(node, keys[start : start + BATCH], "value")
    while cpu_ms(node, lambda: time.sleep(2)) > 100:
        pass


def cpu_ms(node, work, repeats=1):
    before = cpu_s(node.process)
    for _ in range(repeats):
        work()
    return (cpu_s(node.process) - before) * 1_000 / repeats


def sync(node, query, since, count):
    """Reads all pages, which must have `count` changes. Returns the next position."""
    while True:
        path = f"/v1/changes?limit=1000&{query}" + (f"&since={since}" if since else "")
        page = node.call("GET", path).json()
        count -= len(page["items"])
        if not (since := page["next"]):
            assert count == 0, count
            return page["token"]


def measure_syncs(node, before, records):
    def row(title, *reading):
        print_row(title, f"{cpu_ms(node, lambda: sync(node, *reading)):.1f} ms")

    row("first sync of 10 records", "prefix=ann/", None, 10)
    row(f"their sync after {records:,} writes of others", "prefix=ann/", before, 0)
    row("the same, in one collection", "prefix=ann/&collection=kv", before, 0)
    row(f"first sync of {records // 2:,} records", "prefix=big0/", None, records // 2)
    now = sync(node, "prefix=ann/", before, 0)
    node.call("PUT", "/v1/kv/big0/0", "new")
    row("their sync after one change", "prefix=big0/", now, 1)


def measure_writes(node, followers, seconds):
    writes = 0
    before = cpu_s(node.process)
    deadline = time.monotonic() + seconds
    with closing(node.connect()) as connection:
        while time.monotonic() < deadline:
            connection.call("PUT", f"/v1/kv/other/{writes % 100}", "value")
            writes += 1
    each_ms = (cpu_s(node.process) - before) * 1_000 / writes
    print_row(f"a write, with {followers:,} followers of other keys", f"{each_ms:.3f} ms")


async def reconnect(node, devices):
    before = cpu_s(node.process)
    began = time.monotonic()
    await asyncio.gather(*(device.connect("missed") for device in devices))
    print_row(f"{len(devices):,} devices reconnect", f"{cpu_s(node.process) - before:.1f} s")
    print_row("elapsed time until the last has its change", f"{time.monotonic() - began:.1f} s")
    print_row("requests that were repeated", sum(device.retries for device in devices))


async def run(node, options):
    node.token = node.call("POST", "/v1/tokens/first").json()["token"]
    with closing(node.connect()) as admin:
        devices = [Device(node, admin, number) for number in range(options.devices)]
    fill(node, [f"ann/{number}" for number in range(10)])
    print_header("measurement", "result")
    measure_writes(node, 0, options.seconds)
    await asyncio.gather(*(device.connect() for device in devices))
    measure_writes(node, len(devices), options.seconds)
    for device in devices:
        device.writer.close()
        await device.writer.wait_closed()
    before = sync(node, "prefix=ann/", None, 10)
    others = [f"big{number % 2}/{number}" for number in range(options.records)]
    fill(node, others + [device.prefix + "missed" for device in devices])
    measure_syncs(node, before, options.records)
    await reconnect(node, devices[: options.reconnecting])


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--devices", type=int, default=5_000)
    parser.add_argument("--reconnecting", type=int, help="default: all devices")
    parser.add_argument("--records", type=int, default=100_000, help="an even number")
    parser.add_argument("--seconds", type=int, default=15, help="the duration of the writes")
    options = parser.parse_args()
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))
    with disk_directory() as directory, ExitStack() as cleanup:
        secret = new_secret(options.program, f"{directory}/secret")
        node = start_node(cleanup, options.program, directory, "node", cluster_secret_file=secret)
        asyncio.run(run(node, options))


if __name__ == "__main__":
    main()
