"""Measures the delay from sending a write to one node until a subscriber of another node has it.

The cluster is quiet at first. Then another client loads data as fast as it can. Needs
redis-benchmark. With redis-server, it also measures a Redis replica that syncs each write.
"""

import shutil
import socket
import time
import uuid
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from tests.system.support.nodes import free_ports, host_and_port, retry

from .common import (
    argument_parser,
    converge,
    disk_directory,
    parse_with_parts,
    print_header,
    print_row,
    spawn,
    start_node,
)
from .peers.rates import REDIS_FLAGS, cli, start_server

PREFIX = "probe:"
VALUE = "v" * 100
PAUSE_S = 0.005
# A new cluster is not quiet yet.
START_S = 2
TIMEOUT_S = 30
BULK_LOAD = "redis-benchmark -t set -n 100000000 -r 1000000 -d 100 -c 64 -P 16".split()


def connect(cleanup, port):
    return cleanup.enter_context(socket.create_connection(("127.0.0.1", port), TIMEOUT_S))


def read_until(stream, text):
    received = b""
    while text.encode() not in received:
        chunk = stream.recv(65_536)
        assert chunk, f"the stream has ended: {received[-300:]}"
        received += chunk


def sorted_delays_ms(write, stream, seconds):
    """Writes one key at a time. `write` sends before its block, and reads the reply after it."""
    delays = []
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        key = f"{PREFIX}{uuid.uuid4()}"
        began = time.perf_counter()
        with write(key):
            read_until(stream, key)
            delays.append((time.perf_counter() - began) * 1_000)
        time.sleep(PAUSE_S)
    return sorted(delays)


def grapevine(program, directory, cleanup):
    """Returns the port for the bulk load, a function that writes, and the subscriber's socket."""
    first = start_node(cleanup, program, directory, "a", redis="127.0.0.1:0")
    second = start_node(cleanup, program, directory, "b", seed=first.peer)
    converge(first, 2)
    stream = connect(cleanup, host_and_port(second.http)[1])
    path = f"/v1/watch?collection=kv&prefix={PREFIX}"
    stream.sendall(f"GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
    read_until(stream, "200 OK")
    connection = cleanup.enter_context(closing(first.connect()))

    @contextmanager
    def write(key):
        connection.request("PUT", f"/v1/kv/{key}", VALUE)
        yield
        response = connection.getresponse()
        body = response.read()
        assert response.status == 204, body

    return host_and_port(first.redis)[1], write, stream


def redis(program, directory, cleanup):
    """Like `grapevine`, for a primary and its replica."""
    primary, replica = free_ports(2)
    command = [program, *REDIS_FLAGS]
    start_server(command, directory, cleanup, primary)
    command += ["--replicaof", "127.0.0.1", primary, "--notify-keyspace-events", "KA"]
    start_server(command, directory, cleanup, replica)
    cli(primary, "set", "marker", "1")
    retry("the replication", lambda: cli(replica, "get", "marker") == b"1", TIMEOUT_S)
    stream = connect(cleanup, replica)
    stream.sendall(f"PSUBSCRIBE __keyspace@0__:{PREFIX}*\r\n".encode())
    read_until(stream, "psubscribe")
    connection = connect(cleanup, primary)

    @contextmanager
    def write(key):
        connection.sendall(f"SET {key} {VALUE}\r\n".encode())
        yield
        read_until(connection, "+OK\r\n")

    return primary, write, stream


def print_delays(title, delays):
    figures = delays[len(delays) // 2], delays[len(delays) * 99 // 100], delays[-1]
    print_row(title, f"{len(delays):,}", *(f"{ms:,.1f}" for ms in figures))


def measure(name, start, program, seconds):
    with disk_directory() as directory, ExitStack() as cleanup:
        port, write, stream = start(program, Path(directory), cleanup)
        time.sleep(START_S)
        print_delays(f"{name}, quiet", sorted_delays_ms(write, stream, seconds))
        load = spawn(cleanup, [*BULK_LOAD, "-p", port])
        print_delays(f"{name}, beside a bulk load", sorted_delays_ms(write, stream, seconds))
        assert load.poll() is None, "the bulk load has ended early"


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--seconds", type=int, default=15, help="for each row; default: 15")
    options = parse_with_parts(parser, ["grapevine", "redis"])
    print_header("cluster", "writes", "median, ms", "99th percentile, ms", "maximum, ms")
    if "grapevine" in options.parts:
        measure("Grapevine", grapevine, options.program, options.seconds)
    if "redis" in options.parts and (program := shutil.which("redis-server")):
        measure("Redis", redis, program, options.seconds)


if __name__ == "__main__":
    main()
