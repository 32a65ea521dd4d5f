"""Counts visits with redis-py in three ways: in a counter, in a field of a hash, and in a set."""

from functools import partial

import pytest
from redis import Redis

from support.nodes import eventually
from support.tools import slow


def connect(node):
    return Redis.from_url(f"redis://{node.redis}")


def visit(visits, *nodes):
    clients = {node.name: connect(node) for node in nodes}
    for number in range(visits):
        for name, client in clients.items():
            client.incr("visits")
            client.hincrby("pages", "home", 2)
            client.sadd("visitors", f"{name}-{number}")


def counts(client):
    return int(client.get("visits")), int(client.hget("pages", "home")), client.scard("visitors")


@pytest.mark.parametrize("visits", [30, slow(200)])
def test_no_visit_is_lost_when_one_node_is_killed_and_one_is_partitioned(start_node, visits):
    start = partial(start_node, cluster="visits", redis="127.0.0.1:0")
    home = start("home")
    ship = start("ship", seed=home.peer)
    # The hut has no seed, so it is cut off from the others.
    hut = start("hut")
    visit(visits, home, ship, hut)

    ship.kill()
    visit(visits, home, hut)

    ship = start("ship", seed=home.peer)
    hut.stop()
    hut = start("hut", seed=home.peer)
    visit(visits, home, ship, hut)

    clients = [connect(node) for node in (home, ship, hut)]
    expected = (8 * visits, 16 * visits, 3 * visits)
    eventually(lambda: [counts(client) for client in clients], [expected] * 3, limit_s=60)
