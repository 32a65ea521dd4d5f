"""A visit counter with redis-py on three nodes: one is killed, one is partitioned, and the sum is right. So are the sum in a field of a hash,
and the members of a set: redis_visits.py GRAPEVINE DIRECTORY"""

import json
import subprocess
import sys
import time

import redis

VISITS = 200


class Node:
    """A process with its data in a directory."""

    def __init__(self, program, directory, name):
        self.program, self.directory, self.name = program, directory, name

    def start(self, *seeds):
        data = f"{self.directory}/{self.name}"
        command = [self.program, "serve", "--name", self.name, "--data", data, "--cluster", "visits"]
        command += [f"--{kind}=127.0.0.1:0" for kind in ("http", "redis", "peer")]
        command += [f"--seed={seed.peer}" for seed in seeds]
        with open(f"{data}.log", "a") as log:
            self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True)
        ready = json.loads(self.process.stdout.readline())
        self.peer = ready["peer"]
        self.redis = redis.Redis.from_url(f"redis://{ready['redis']}")

    def stop(self, kill=False):
        self.process.kill() if kill else self.process.terminate()
        self.process.wait()


def visit(nodes):
    for number in range(VISITS):
        for node in nodes:
            node.redis.incr("visits")
            node.redis.hincrby("pages", "home", 2)
            node.redis.sadd("visitors", f"{node.name}-{number}")


def counted(node):
    """What a node counts, each as the number of visits."""
    visits, pages = int(node.redis.get("visits")), int(node.redis.hget("pages", "home"))
    return visits, pages // 2, node.redis.scard("visitors")


def main(program, directory):
    home, ship, hut = nodes = [Node(program, directory, name) for name in ("home", "ship", "hut")]
    try:
        home.start()
        ship.start(home)
        # Nobody reaches the hut.
        hut.start()
        visit(nodes)
        ship.stop(kill=True)
        visit([home, hut])
        ship.start(home)
        hut.stop()
        hut.start(home)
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
            node.stop()


main(*sys.argv[1:])
