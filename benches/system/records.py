"""Measures what a record of an application costs. A record is a receipt with eleven fields.

- `size`: the bytes of `data.redb` after `compact`, and the CPU time of the node.
- `memory`: the peak memory of a leaf that catches up.
- `wear`: the bytes that a leaf writes to its disk for each sale that it receives. A sale is a
  receipt and three counts.
"""

import json
import os
import random
import sqlite3
import subprocess
import time
import uuid
from contextlib import ExitStack, closing, contextmanager
from datetime import UTC, datetime
from itertools import chain
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.system.support.nodes import ENVIRONMENT, cpu_s, new_secret, proc

from .common import (
    argument_parser,
    converge,
    disk_directory,
    parse_with_parts,
    print_header,
    print_row,
    start_node,
)
from .peers.merge import batches

PREFIX = "shops/007/"
SCHEMA = {
    "type": "object",
    "required": ["day", "lines", "total"],
    "properties": {
        "day": {"type": "string", "format": "date"},
        "lines": {"type": "array", "items": {"required": ["sku", "qty", "cents"]}},
        "total": {"type": "integer", "minimum": 0},
    },
    "x-indexes": ["day"],
}
WORDS = ["oat", "milk", "rye", "bread", "green", "tea", "dark", "honey", "plum", "jam", "salted"]
LEAF_CACHE_MIB = 64
SALES_PER_S = 3.5
SHOPS = 300


def receipts(count):
    """Returns the fields of `count` receipts by their keys."""
    rand = random.Random(7)
    products = [
        {
            "sku": str(4 * 10**12 + rand.randrange(10**9)),
            "name": " ".join(rand.sample(WORDS, 3)),
            "cents": rand.randrange(49, 1500),
        }
        for _ in range(500)
    ]
    now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")

    def receipt(number):
        lines = [product | {"qty": rand.randint(1, 3)} for product in rand.sample(products, 3)]
        total = sum(line["qty"] * line["cents"] for line in lines)
        return {
            "shop": "s007",
            "till": 1,
            "no": number,
            "day": now[:10],
            "at": now,
            "cashier": f"c{rand.randrange(2000)}",
            "lines": lines,
            "total": total,
            "vat": total // 6,
            "paid": "card",
            "auth": rand.randbytes(6).hex(),
        }

    return {f"{PREFIX}receipts/t1-{number:08}": receipt(number) for number in range(count)}


def text(fields):
    return json.dumps(fields, separators=(",", ":"))


def puts(records):
    put = {"collection": "maps", "op": "put"}
    return [put | {"key": key, "fields": fields} for key, fields in records.items()]


def write(node, writes):
    for batch in batches(writes):
        results = node.call("POST", "/v1/batch", {"writes": batch}).json()["results"]
        assert all(result["status"] < 300 for result in results), results[0]


def merge(node, writes):
    for batch in batches(writes):
        now = datetime.now(UTC).isoformat()
        edits = [edit | {"id": str(uuid.uuid4()), "at": now} for edit in batch]
        results = node.call("POST", "/v1/merge", {"edits": edits, "now": now}).json()["results"]
        assert all(result["status"] == "applied" for result in results), results[0]


def read(node, count):
    path = f"/v1/changes?collection=maps&prefix={PREFIX}&limit=1000"
    page = node.call("GET", path).json()
    count -= len(page["items"])
    while page["next"]:
        page = node.call("GET", f"{path}&since={page['next']}").json()
        count -= len(page["items"])
    assert count == 0, count


def sqlite_bytes(records):
    with closing(sqlite3.connect(":memory:")) as database:
        database.execute("create table records (key text primary key, json text)")
        rows = [(key, text(fields)) for key, fields in records.items()]
        database.executemany("insert into records values (?, ?)", rows)
        database.commit()
        database.execute("vacuum")
        return len(database.serialize())


def compacted_bytes(node):
    node.stop()
    command = [node.program, "compact", f"--data={node.data}"]
    subprocess.run(command, check=True, capture_output=True, env=ENVIRONMENT)
    size = (node.data / "data.redb").stat().st_blocks * 512
    node.start(env=ENVIRONMENT)
    return size


@contextmanager
def running_hub(program):
    """Yields a node with an admin token, and a function that starts a leaf of it."""
    with disk_directory() as directory, ExitStack() as cleanup:
        secret = new_secret(program, f"{directory}/secret")
        hub = start_node(cleanup, program, Path(directory), "hub", cluster_secret_file=secret)
        hub.wait_until_ready()
        hub.token = hub.call("POST", "/v1/tokens/first").json()["token"]

        def start_leaf(parent=directory):
            settings = {"join": hub.invite_leaves(), "cache_mib": LEAF_CACHE_MIB}
            leaf = start_node(cleanup, program, Path(parent), "shop", **settings)
            leaf.token = hub.token
            converge(hub, 2)
            return leaf

        yield hub, start_leaf


def measure_steps(program, steps, count, is_application):
    """Returns the bytes of a record after each step, and the µs of the node for one record."""
    with running_hub(program) as (node, _):
        token = node.token
        if is_application:
            node.call("PUT", f"/v1/schemas/{PREFIX}", SCHEMA)
            token = node.user("till", PREFIX)
        empty_bytes = compacted_bytes(node)
        figures = {}
        for title, work in steps.items():
            node.wait_until_ready()
            before_s = cpu_s(node.process)
            work(node.with_token(token))
            seconds = cpu_s(node.process) - before_s
            figures[title] = (compacted_bytes(node) - empty_bytes) / count, seconds / count * 1e6
        return figures


def size(options):
    records = receipts(options.records)
    count = len(records)
    values = [
        {"collection": "kv", "op": "put", "key": key, "text": text(fields)}
        for key, fields in records.items()
    ]
    deletes = [{"collection": "maps", "op": "delete", "key": key} for key in records]
    runs = [
        {"as a key-value": lambda node: write(node, values)},
        {
            "as a map": lambda node: write(node, puts(records)),
            "sent to a device": lambda node: read(node, count),
            "deleted": lambda node: write(node, deletes),
        },
        {"as an offline edit": lambda node: merge(node, puts(records))},
    ]
    print_header("a record", "bytes", "µs", "bytes, application", "µs, application")
    print_row("its JSON", sum(map(len, map(text, records.values()))) // count, "", "", "")
    print_row("in SQLite", sqlite_bytes(records) // count, "", "", "")
    for steps in runs:
        admin = measure_steps(options.program, steps, count, is_application=False)
        application = measure_steps(options.program, steps, count, is_application=True)
        for title in steps:
            print_row(title, *(f"{figure:,.0f}" for figure in admin[title] + application[title]))
    print("\nAn application has a limited access token, a schema, and an index.")


def memory(options):
    with running_hub(options.program) as (hub, start_leaf):
        write(hub, puts(receipts(options.backlog)))
        start = time.perf_counter()
        leaf = start_leaf()
        seconds = time.perf_counter() - start
        peak_mib = proc(leaf.process, "status", "VmHWM") // 1024
    print_header("records", "`cache_mib` of the leaf", "catch-up, s", "peak memory, MiB")
    print_row(f"{options.backlog:,}", LEAF_CACHE_MIB, f"{seconds:.1f}", peak_mib)


def written_bytes(path):
    """Returns the bytes that were written to the block device of `path`, with its journal."""
    device = path.stat().st_dev
    counts = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text()
    return int(counts.split()[6]) * 512


def wear(options):
    if not options.card:
        print("\nSKIPPED: wear, because it needs --card")
        return
    rand = random.Random(7)

    def sale(receipt):
        """Returns the edits with which one of many shops stores a receipt and counts its lines."""
        shop = f"shops/{rand.randrange(SHOPS):03}/"
        count = {"collection": "counters", "op": "increment"}
        lines = receipt["fields"]["lines"]
        counts = [count | {"key": f"{shop}sold/{line['sku']}", "by": line["qty"]} for line in lines]
        return [receipt | {"key": receipt["key"].replace(PREFIX, shop)}, *counts]

    sales = list(map(sale, puts(receipts(options.records + options.sales))))
    with TemporaryDirectory(dir=options.card) as card, running_hub(options.program) as running:
        hub, start_leaf = running
        merge(hub, list(chain.from_iterable(sales[: options.records])))
        leaf = start_leaf(card)
        # The flush of the first records must not count for the sales.
        compacted_bytes(leaf)
        converge(hub, 2)
        before = written_bytes(options.card)
        for edits in sales[options.records :]:
            # The store flushes in a pause, so the sales must not come at equal intervals.
            time.sleep(rand.expovariate(SALES_PER_S))
            merge(hub, edits)
        converge(hub, 2)
        written = written_bytes(options.card) - before
    print_header("sales", "sales/s", "written by the leaf for each, kB")
    print_row(f"{options.sales:,}", SALES_PER_S, f"{written / options.sales / 1000:.1f}")


def main():
    parts = {"size": size, "memory": memory, "wear": wear}
    parser = argument_parser(__doc__)
    parser.add_argument("--records", type=int, default=20_000, help="default: 20000")
    parser.add_argument("--backlog", type=int, default=150_000, help="default: 150000")
    parser.add_argument("--sales", type=int, default=5_000, help="default: 5000, in 24 minutes")
    parser.add_argument("--card", type=Path, help="a folder on a device that nothing else writes")
    options = parse_with_parts(parser, parts)
    for part in options.parts:
        parts[part](options)


if __name__ == "__main__":
    main()
