"""Finds work orders by their fields, beside CouchDB's `_find` if `couchdb` is on the PATH.

Both have one node, their default settings, and indexes of `status` and `due`. CouchDB updates an
index when it is read, so each time for writes includes one query of each index. A query's time is
the median, until the client has parsed all pages.
"""

import json
import shutil
import statistics
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import urlencode

from tests.system.support.nodes import retry, timed

from .common import argument_parser, disk_directory, print_header, print_row, start_node
from .peers.merge import batches, start_couchdb

FIELDS = ["status", "due"]
OPEN_ORDERS = 71
PAGE = 100
REPEATS = 21
BATCH_WRITES = 5_000
SINGLE_WRITES = 300
OPEN = {"status": {"eq": "open"}}
DONE = {"status": {"eq": "done"}}
LATE = {"due": {"gte": "2027-06"}}
# A title, a filter, an order, and the number of results.
QUERIES = [
    ("100 by key", {}, None, PAGE),
    ("the 71 open orders", OPEN, None, OPEN_ORDERS),
    ("100 of the finished orders", DONE, None, PAGE),
    ("100 from a date on, by date", LATE, "due", PAGE),
    ("100 of the finished orders, by date", DONE, "due", PAGE),
]


class Grapevine:
    def __init__(self, program, directory, cleanup):
        self.node = start_node(cleanup, program, directory, "a").connect()

    def write(self, records):
        put = {"collection": "maps", "op": "put"}
        writes = [put | {"key": f"orders/{key}", "fields": fields} for key, fields in records]
        assert b'"problem":' not in self.node.call("POST", "/v1/batch", {"writes": writes}).body

    def build_indexes(self):
        self.node.call("PUT", "/v1/schemas/orders%2F", {"x-indexes": FIELDS})
        retry("the indexes", lambda: all(self.find({}, field) for field in FIELDS))

    def find(self, where, order=None):
        query = {"prefix": "orders/", "where": json.dumps(where), "order": order or ""}
        items = []
        while True:
            page = self.node.call("GET", f"/v1/maps?{urlencode(query)}").json()
            items += page["items"]
            if len(items) >= PAGE or not page["next"]:
                return items
            query["cursor"] = page["next"]


class CouchDB:
    def __init__(self, program, directory, cleanup):
        self.node = start_couchdb(program, directory / "couchdb", cleanup)

    def write(self, records):
        documents = [{"_id": key} | fields for key, fields in records]
        self.node.call("POST", "/book/_bulk_docs", {"docs": documents})

    def build_indexes(self):
        # The indexes of one design document are built in one pass.
        for field in FIELDS:
            self.node.call("POST", "/book/_index", {"ddoc": "all", "index": {"fields": [field]}})
        retry("the indexes", lambda: self.find(DONE) and self.find(LATE, "due"))

    def find(self, where, order=None):
        selector = {
            field: {f"${operator}": value for operator, value in comparisons.items()}
            for field, comparisons in where.items()
        }
        query = {"selector": selector, "limit": PAGE, "sort": [order] if order else []}
        return self.node.call("POST", "/book/_find", query).json()["docs"]


def measure(server, count):
    """Yields titles with seconds."""
    open_numbers = range(0, count, count // OPEN_ORDERS)[:OPEN_ORDERS]

    def record(number):
        return f"o{number:08}", {
            "title": f"Repair pump {number}",
            "status": "open" if number in open_numbers else "done",
            "due": f"2027-{1 + number % 12:02}-{1 + number // 12 % 28:02}",
            "site": {"floor": number % 9},
        }

    def write(requests):
        for numbers in requests:
            server.write(map(record, numbers))
        server.find(DONE)
        server.find(LATE)

    def query(where, order, expected, repeats=REPEATS):
        def find():
            assert len(server.find(where, order)) == expected

        return statistics.median(timed(find) for _ in range(repeats))

    yield f"load {count:,} records", timed(lambda: write(batches(range(count))))
    yield "the 71 open orders, without an index", query(OPEN, None, OPEN_ORDERS, repeats=1)
    yield "build two indexes", timed(server.build_indexes)
    for title, *arguments in QUERIES:
        yield title, query(*arguments)
    more = range(count, count + BATCH_WRITES)
    yield f"{BATCH_WRITES:,} writes in batches, indexed", timed(lambda: write(batches(more)))
    singles = [[more.stop + number] for number in range(SINGLE_WRITES)]
    yield f"{SINGLE_WRITES} single writes, indexed", timed(lambda: write(singles))


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--records", type=int, default=50_000, help="default: 50000")
    parser.add_argument("--alone", action="store_true", help="leave CouchDB out")
    options = parser.parse_args()
    programs = {Grapevine: options.program}
    if not options.alone and (couchdb := shutil.which("couchdb")):
        programs[CouchDB] = couchdb
    columns = []
    for kind, program in programs.items():
        with disk_directory() as directory, ExitStack() as cleanup:
            server = kind(program, Path(directory), cleanup)
            columns.append(dict(measure(server, options.records)))
    print_header("ms", *(kind.__name__ for kind in programs))
    for title in columns[0]:
        print_row(title, *(f"{1_000 * column[title]:,.1f}" for column in columns))


if __name__ == "__main__":
    main()
