"""A client that is used before and after a fork, as under `gunicorn --preload`."""

import multiprocessing
import random
from contextlib import ExitStack, contextmanager

import pytest

from grapevine import LeaseLost

pytestmark = pytest.mark.timeout(120, func_only=True)


@contextmanager
def forked(function, *args):
    """Runs `function` in a child process during the block, and expects it to succeed."""
    child = multiprocessing.get_context("fork").Process(target=function, args=args)
    child.start()
    try:
        yield
        child.join(20)
        assert child.exitcode == 0
    finally:
        child.kill()


def test_each_process_gets_its_own_responses(client):
    def read(user):
        assert {client.kv.get(user) for _ in range(150)} == {user.encode()}

    for user in ["ann", "bob", "eva"]:
        client.kv.put(user, user)
    with forked(read, "ann"), forked(read, "bob"), forked(client.close):
        read("eva")


def test_children_with_the_same_seed_use_different_idempotency_keys(client):
    def count():
        random.seed(1)
        client.counters.increment("workers")

    for _ in range(2):
        with forked(count):
            pass
    assert client.counters.get("workers") == 2


def test_parent_and_child_both_get_every_event_of_a_feed(client):
    def read():
        assert next(feed)["key"] == "event/1"

    with client.watch("kv", prefix="event/") as feed:
        with forked(read), forked(feed.close):
            client.kv.put("event/1", "")
        client.kv.put("event/2", "")
        read()


def test_a_child_neither_holds_nor_releases_the_lease_of_its_parent(client):
    def leave():
        for action in [block.close, lambda: lease.sleep(60)]:
            with pytest.raises(LeaseLost):
                action()

    def write():
        with pytest.raises(LeaseLost):
            lease.kv.put("owner", "child")
        with client.lease("child") as own:
            own.kv.put("child", "yes")

    with ExitStack() as block:
        lease = block.enter_context(client.lease("parent"))
        with forked(leave), forked(write):
            pass
        lease.kv.put("owner", "parent")


def test_a_child_needs_no_lock_that_was_held_at_the_fork(client):
    def work():
        client.kv.put("locked", "no")
        assert next(feed)["key"] == "locked"
        with pytest.raises(LeaseLost):
            block.close()
        client.close()

    with ExitStack() as block:
        feed = block.enter_context(client.watch("kv", prefix="locked"))
        lease = block.enter_context(client.lease("locked", ttl=60))
        # Other threads hold these only for a moment, so no public call can hit them reliably.
        pool_lock = client._transport.http._transport._pool._optional_thread_lock
        with pool_lock, lease._lock, lease._ended._cond, forked(work):
            pass
