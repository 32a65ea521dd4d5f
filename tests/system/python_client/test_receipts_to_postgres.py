"""examples/receipts_to_postgres.py, with real nodes and a real PostgreSQL."""

import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event

import psycopg
import pytest

from grapevine import Client, edit_group
from support.nodes import ENVIRONMENT, converge, eventually
from support.sandbox import until
from support.tools import ROOT

# A clean machine has to install PostgreSQL first.
pytestmark = pytest.mark.slow

DAY_MS = 86_400_000


class Office:
    """The example, and its database."""

    def __init__(self, postgres, log):
        self.postgres, self.log, self.process = postgres, log, None
        self.database = psycopg.connect(postgres, autocommit=True)
        log.touch()

    def start(self, hub, keep_days=1):
        command = [sys.executable, ROOT / "examples/receipts_to_postgres.py", hub.http]
        command += [self.postgres, f"--keep-days={keep_days}", "--interval=0.1"]
        env = ENVIRONMENT | {"PYTHONPATH": str(ROOT / "clients/python/src")}
        env["GRAPEVINE_TOKEN"] = hub.token or ""
        with self.log.open("a") as log:
            self.process = subprocess.Popen(command, env=env, stdout=log, stderr=log)

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def rows(self):
        """Returns a sorted list, in which a duplicate would show."""
        assert self.process.poll() is None, "the example has ended"
        try:
            return self.database.execute("SELECT key, value FROM receipts ORDER BY key").fetchall()
        except psycopg.errors.UndefinedTable:
            return []

    def wait_for_rows(self, receipts):
        eventually(self.rows, sorted(receipts.items()))

    def wait_for_more_rows(self):
        count = len(self.rows())
        until("more rows", lambda: len(self.rows()) > count)

    def wait_for_output(self, text):
        until(repr(text), lambda: text in self.log.read_text())

    @contextmanager
    def lock(self, table, mode):
        with psycopg.connect(self.postgres) as connection:
            connection.execute(f"LOCK {table} IN {mode} MODE")
            yield

    def wait_until_blocked(self, statement):
        query = "SELECT FROM pg_stat_activity WHERE wait_event = 'relation' AND query ^@ %s"
        until(f"a blocked {statement}", lambda: self.database.execute(query, [statement]).rowcount)


@pytest.fixture
def office(postgres, tmp_path):
    office = Office(postgres, tmp_path / "office.log")
    yield office
    office.kill()
    office.database.close()
    print(f"--- the example\n{office.log.read_text()[-3000:]}")


@pytest.fixture
def shop(hub, start_node):
    shop = start_node("oslo", join=hub.invite_leaves(write=["shops/{name}/"]))
    shop.token = hub.token
    return shop


def write(node, receipts, age_days=0):
    """Stores receipts as offline edits, because these can have a time in the past."""
    at = time.time_ns() // 1_000_000 - age_days * DAY_MS
    put = {"collection": "maps", "op": "put", "at": at}
    edits = edit_group(put | {"key": key, "fields": fields} for key, fields in receipts.items())
    with Client(node.http, token=node.token) as client:
        client.merge(edits)
    return receipts


def receipts(name, count):
    return {
        f"shops/oslo/receipts/{name}-{number}": {"total": number + 0.1, "items": ["té\0", name]}
        for number in range(count)
    }


def keys(node):
    with Client(node.http, token=node.token) as client:
        return set(client.maps.keys())


def test_kills_and_an_outage_lose_no_receipt(hub, shop, office):
    other = write(shop, {"shops/oslo/settings": {"currency": "NOK"}}, age_days=2)
    # These need several pages.
    old = write(shop, receipts("first", 250), age_days=2)
    new = {}
    closed = Event()

    def sell():
        while not closed.wait(0.05):
            old.update(write(shop, receipts(f"old{len(old)}", 2), age_days=2))
            new.update(write(shop, receipts(f"new{len(new)}", 1)))

    with ThreadPoolExecutor() as pool:
        till = pool.submit(sell)
        try:
            for _ in range(4):
                office.start(hub)
                office.wait_for_more_rows()
                office.kill()

            # These kills hit a transaction before its rows, and before its position.
            for table, statement in [("receipts", "INSERT"), ("receipts_position", "UPDATE")]:
                office.start(hub)
                office.wait_for_more_rows()
                with office.lock(table, "SHARE"):
                    office.wait_until_blocked(statement)
                    office.kill()
                    # Otherwise the server would still run the statement after the lock ends.
                    office.database.execute(
                        "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE NOT granted"
                    )

            office.start(hub)
            office.wait_for_more_rows()
            hub.kill()
            office.wait_for_output("Waiting for the hub")
            hub.start(env=ENVIRONMENT)
        finally:
            closed.set()
        till.result()

    office.wait_for_rows(old | new)
    eventually(lambda: keys(hub), set(new | other))
    eventually(lambda: keys(shop), set(new | other))
    assert office.rows() == sorted((old | new).items())


def test_an_edit_after_the_export_is_exported_before_the_deletion(hub, office):
    original = write(hub, receipts("old", 2), age_days=2)
    office.start(hub, keep_days=30)
    office.wait_for_rows(original)
    office.kill()

    with office.lock("receipts", "ACCESS EXCLUSIVE"):
        office.start(hub, keep_days=0)
        # The example has read the first receipt from the hub, but not yet the second.
        office.wait_until_blocked("SELECT value")
        for key in original:
            hub.call("PUT", f"/v1/maps/{key}", {"refunded": True})

    eventually(lambda: keys(hub), set())
    assert office.rows() == [(key, {"refunded": True}) for key in original]


def test_a_receipt_with_a_conflict_stays(hub, office):
    key = "shops/oslo/receipts/disputed"
    write(hub, {key: {"total": 1}}, age_days=3)
    disputed = write(hub, {key: {"total": 2}}, age_days=2)
    # The example reaches this key after the other one.
    plain = write(hub, receipts("plain", 1), age_days=2)
    office.start(hub)
    office.wait_for_rows(disputed | plain)
    eventually(lambda: keys(hub), {key})


def test_a_put_at_an_offline_shop_brings_a_deleted_receipt_back(hub, shop, office):
    [key] = write(shop, receipts("old", 1), age_days=2)
    converge(hub, shop)
    shop.stop()
    office.start(hub)
    eventually(lambda: keys(hub), set())

    hub.stop()
    shop.start(env=ENVIRONMENT).call("PUT", f"/v1/maps/{key}", {"refunded": True})
    hub.start(env=ENVIRONMENT)
    office.wait_for_rows({key: {"refunded": True}})


def test_the_export_starts_again_when_the_cluster_is_replaced(start_node, office):
    node = start_node("one", new_cluster="true")
    before = write(node, receipts("before", 3), age_days=2)
    office.start(node)
    eventually(lambda: keys(node), set())

    node.kill()
    shutil.rmtree(node.data)
    node.settings["http"] = node.http
    node.start(env=ENVIRONMENT).wait_until_ready()
    old = write(node, receipts("old", 3), age_days=2)
    new = write(node, receipts("new", 3))

    office.wait_for_output("Starting from the beginning")
    office.wait_for_rows(before | old | new)
    eventually(lambda: keys(node), set(new))
