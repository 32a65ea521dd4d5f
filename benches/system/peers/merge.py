"""Loads contacts, copies them to a new node, edits them offline on both nodes, and merges."""

import os
import random
from pathlib import Path

from tests.system.support.nodes import ENVIRONMENT, Connection, free_ports, retry, timed

from ..common import converge, spawn, start_node

EDITS = [{"title": "Captain"}, {"note": "Back in May"}]
LOAD = "load contacts, s"
COPY = "copy them to a new node"
MERGE = "merge edits of both sides"


def contacts(count):
    rng = random.Random(1)

    def word():
        return "".join(rng.choices("aeioubdklmnrst", k=7))

    return {
        f"c{number:06}": {
            "name": f"{word()} {word()}".title(),
            "organization": word().title(),
            "title": "Clerk",
            "phones": [{"number": f"+44 20 7946 {number % 10_000:04}"}],
            "emails": [{"address": f"{word()}@example.org"}],
        }
        for number in range(count)
    }


def batches(items):
    return [items[first : first + 1_000] for first in range(0, len(items), 1_000)]


def transfer(row, work, hops=1):
    """Measures `work`, whose data passes the loopback interface `hops` times."""

    def sent():
        return int(Path("/sys/class/net/lo/statistics/tx_bytes").read_text())

    before = sent()
    yield f"{row}, s", timed(work)
    yield f"{row}, MB", (sent() - before) / hops / 1e6


def visible(nodes, path, book):
    sample = [
        node.call("GET", f"{path}/{key}").json() for key in list(book)[::100] for node in nodes
    ]
    found = [edit.items() <= contact.items() for contact in sample for edit in EDITS]
    return "edits that stay visible, %", 100 * sum(found) / len(found)


def grapevine(program, directory, cleanup, options):
    """the default settings, which sync each write"""
    book = contacts(options.contacts)

    def write(node, fields):
        for keys in batches(list(book)):
            writes = [{"collection": "contacts", "key": key} | fields(key) for key in keys]
            assert b'"problem":' not in node.call("POST", "/v1/batch", {"writes": writes}).body

    def join():
        nodes.append(start_node(cleanup, program, directory, "b", seed=nodes[0].peer))
        converge(nodes[1], 2)

    nodes = [start_node(cleanup, program, directory, "a")]
    yield LOAD, timed(lambda: write(nodes[0], lambda key: {"op": "put", "contact": book[key]}))
    yield from transfer(COPY, join)
    first, second = nodes
    second.stop()
    write(first, lambda _: {"op": "patch", "patch": EDITS[0]})
    first.stop()
    write(second.start(env=ENVIRONMENT), lambda _: {"op": "patch", "patch": EDITS[1]})
    yield from transfer(MERGE, lambda: converge(first.start(env=ENVIRONMENT), 2))
    yield visible(nodes, "/v1/contacts", book)


def start_couchdb(program, directory, cleanup, settings=""):
    (port,) = free_ports(1)
    prefix = Path(program).parent.parent
    directory.mkdir()
    (directory / "vm.args").write_text("+Bd -noinput +K true +A 16 +SDio 16\n")
    sections = [
        f"[couchdb]\nsingle_node=true\ndatabase_dir={directory}\nview_index_dir={directory}",
        f"[chttpd]\nbind_address=127.0.0.1\nport={port}",
        "[cluster]\nn=1\n[admins]\na=b\n[log]\nlevel=error\n",
        f"{settings}\n",
    ]
    (directory / "local.ini").write_text("\n".join(sections))
    files = {"COUCHDB_ARGS_FILE": f"{directory}/vm.args"}
    files["COUCHDB_INI_FILES"] = f"{prefix}/lib/couchdb/etc/default.ini {directory}/local.ini"
    node = Connection(f"127.0.0.1:{port}", timeout=300)
    node.process = spawn(cleanup, [program], env=os.environ | files)
    node.login = {"Authorization": "Basic YTpi"}
    retry("the start", lambda: node.call("PUT", "/book"), 60)
    return node


def couchdb(program, directory, cleanup, options):
    """two single nodes with the default settings and no index; `_bulk_docs` and `_replicate`"""
    book = contacts(options.contacts)
    revisions = {}
    first, second = nodes = [start_couchdb(program, directory / name, cleanup) for name in "ab"]

    def write(node, edit):
        documents = [{"_id": key} | revisions.get(key, {}) | book[key] | edit for key in book]
        responses = [
            node.call("POST", "/book/_bulk_docs", {"docs": batch}).json()
            for batch in batches(documents)
        ]
        return {
            result["id"]: {"_rev": result["rev"]} for response in responses for result in response
        }

    def pull(target, source):
        def url(node):
            return f"http://a:b@127.0.0.1:{node.port}/book"

        target.call("POST", "/_replicate", {"source": url(source), "target": url(target)})

    yield LOAD, timed(lambda: revisions.update(write(first, {})))
    # The replicator also writes to its own node over HTTP.
    yield from transfer(COPY, lambda: pull(second, first), hops=2)
    pull(first, second)
    for node, edit in zip(nodes, EDITS, strict=True):
        write(node, edit)
    yield from transfer(MERGE, lambda: (pull(second, first), pull(first, second)), hops=2)
    yield visible(nodes, "/book", book)
