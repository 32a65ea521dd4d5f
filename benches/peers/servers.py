"""Starts the servers of a job. `cleanup` is the `ExitStack` that stops them."""

import subprocess

from nodes import ENVIRONMENT, Node, retry


def spawn(cleanup, command, **options):
    process = subprocess.Popen(list(map(str, command)), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, **options)
    cleanup.callback(process.wait)
    cleanup.callback(process.kill)


def start_node(cleanup, *arguments, **settings):
    node = Node(*arguments, **settings)
    cleanup.callback(node.kill)
    node.start(env=ENVIRONMENT)
    node.settings["peer"] = node.peer
    return node


def converge(node, size):
    retry("a complete cluster", lambda: len(node.alive()) == size)
    retry("equal data", lambda: node.call("GET", "/v1/cluster/convergence?wait=5s"))
