"""A visit counter with redis-py on three nodes: one is killed, one is partitioned, and the sum is right. So are the sum in a field of a hash,
and the members of a set: redis_visits.py GRAPEVINE DIRECTORY"""

import sys
import time

import redis

sys.dont_write_bytecode = True
from nodes import Node

VISITS = 200


def start(node, seed=None):
    node.settings["seed"] = seed and seed.peer
    node.client = redis.Redis.from_url(f"redis://{node.start().redis}")


def visit(nodes):
    for number in range(VISITS):
        for node in nodes:
            node.client.incr("visits")
            node.client.hincrby("pages", "home", 2)
            node.client.sadd("visitors", f"{node.name}-{number}")


def counted(node):
    """What a node counts, each as the number of visits."""
    visits, pages = int(node.client.get("visits")), int(node.client.hget("pages", "home"))
    return visits, pages // 2, node.client.scard("visitors")


def main(program, directory):
    settings = {"cluster": "visits", "redis": "127.0.0.1:0"}
    home, ship, hut = nodes = [Node(program, directory, name, **settings) for name in ("home", "ship", "hut")]
    try:
        start(home)
        start(ship, home)
        # Nobody reaches the hut.
        start(hut)
        visit(nodes)
        ship.kill()
        visit([home, hut])
        start(ship, home)
        hut.stop()
        start(hut, home)
        visit(nodes)
        expected, deadline = (8 * VISITS, 8 * VISITS, 3 * VISITS), time.monotonic() + 60
        while True:
            counts = [counted(node) for node in nodes]
            if counts == [expected] * 3:
                break
            assert time.monotonic() < deadline, f"{counts} instead of {expected}"
            time.sleep(0.05)
        print(f"three nodes, one killed and one partitioned: each counts {8 * VISITS} visits")
    finally:
        for node in nodes:
            node.kill()


main(*sys.argv[1:])
