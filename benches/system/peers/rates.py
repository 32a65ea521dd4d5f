"""Measures request rates on a full store: 64 connections, random keys, values of 100 bytes."""

import csv
import os
import re
import shlex
import subprocess
from base64 import b64encode

from tests.system.support.nodes import Connection, free_ports, host_and_port, retry, timed

from ..common import WRK_SCRIPTS, converge, session_tokens, spawn, start_node, wrk_environment

SECONDS = 4
WRITES = 100_000
REDIS_FLAGS = shlex.split(
    "--appendonly yes --appendfsync always --repl-diskless-sync-delay 0 --save ''"
)


def pairs(first):
    return [
        (b"key:%012d" % key, os.urandom(50).hex().encode()) for key in range(first, first + 500)
    ]


def cli(port, *words, **options):
    return subprocess.run(
        ["redis-cli", "-p", str(port), *words], capture_output=True, **options
    ).stdout.strip()


def fill(port, keys):
    def words(first):
        return b"".join(b"$16\r\n%s\r\n$100\r\n%s\r\n" % pair for pair in pairs(first))

    commands = b"".join(b"*1001\r\n$4\r\nMSET\r\n" + words(first) for first in range(0, keys, 500))
    assert b"errors: 0" in cli(port, "--pipe", input=commands)


def benchmark(port, keys, test, count=WRITES, pipeline=1):
    command = (
        f"redis-benchmark --csv -c 64 -d 100 -p {port} -r {keys} -t {test} -n {count} -P {pipeline}"
    )
    output = subprocess.check_output(command.split(), text=True, stderr=subprocess.DEVNULL)
    return float(list(csv.reader(output.splitlines()))[-1][1])


def wrk(address, keys, script, *arguments, tokens=(), seconds=SECONDS):
    command = [
        "wrk",
        "-t1",
        "-c64",
        f"-d{seconds}s",
        "-s",
        WRK_SCRIPTS / script,
        f"http://{address}",
        *arguments,
    ]
    output = subprocess.check_output(command, text=True, env=wrk_environment(keys, tokens))
    assert "Non-2xx" not in output, output
    return float(re.search(r"Requests/sec: *(\S+)", output)[1])


def count_rate(node, tokens=()):
    """With session tokens, each count also has an idempotency key, as those of our clients do."""
    return wrk(node.http, 1, "requests.lua", "POST", "/v1/counters/visits/increment", tokens=tokens)


def redis_protocol(port, keys):
    fill(port, keys)
    yield "GET/s", benchmark(port, keys, "get")
    yield "pipelined GET/s", benchmark(port, keys, "get", 4 * WRITES, pipeline=16)
    yield "SET/s", benchmark(port, keys, "set")
    yield "INCR/s of one key", benchmark(port, 1, "incr", WRITES // 4)


def replicated(port, keys, wait):
    wait()
    return "SET/s until three nodes have it", WRITES / timed(
        lambda: (benchmark(port, keys, "set"), wait())
    )


def grapevine(program, directory, cleanup, options):
    """the default settings, which sync each write"""
    node = start_node(cleanup, program, directory, "a", redis="127.0.0.1:0")
    port = host_and_port(node.redis)[1]
    keys = options.keys
    yield from redis_protocol(port, keys)
    tokens = session_tokens(node)
    for method in ("GET", "PUT"):
        yield (
            f"HTTP {method}/s",
            wrk(node.http, keys, "requests.lua", method, "/v1/kv/key:%012d", tokens=tokens),
        )
    yield "HTTP counts/s of one counter", count_rate(node)
    yield "HTTP counts/s with idempotency keys", count_rate(node, tokens)
    for name in "bc":
        start_node(cleanup, program, directory, name, seed=node.peer)
    yield replicated(port, keys, lambda: converge(node, 3))


def start_server(command, directory, cleanup, port):
    """Starts Redis or Kvrocks, and waits until it replies."""
    (directory / str(port)).mkdir()
    spawn(
        cleanup, [*command, "--bind", "127.0.0.1", "--port", port, "--dir", directory / str(port)]
    )
    retry("the start", lambda: cli(port, "ping") == b"PONG", 30)


def primary_and_replicas(command, directory, cleanup, keys):
    primary, *replicas = free_ports(3)

    def wait():
        marker = os.urandom(8).hex()
        cli(primary, "set", "marker", marker)
        retry(
            "the replication",
            lambda: all(cli(port, "get", "marker").decode() == marker for port in replicas),
        )

    start_server(command, directory, cleanup, primary)
    yield from redis_protocol(primary, keys)
    for port in replicas:
        start_server(command, directory, cleanup, port)
        cli(port, "slaveof", "127.0.0.1", str(primary))
    yield replicated(primary, keys, wait)


def redis(program, directory, cleanup, options):
    """`appendonly yes`, `appendfsync always`, no snapshots; two asynchronous replicas"""
    return primary_and_replicas([program, *REDIS_FLAGS], directory, cleanup, options.keys)


def kvrocks(program, directory, cleanup, options):
    """`rocksdb.write_options.sync yes`, `workers 8`; two asynchronous replicas"""
    flags = "--workers 8 --rocksdb.write_options.sync yes".split()
    return primary_and_replicas([program, *flags], directory, cleanup, options.keys)


def etcd(program, directory, cleanup, options):
    """one member with the default settings, through its HTTP gateway"""
    client, peer = (f"127.0.0.1:{port}" for port in free_ports(2))
    flags = f"""--max-txn-ops 500 --listen-peer-urls http://{peer}
        --listen-client-urls http://{client} --advertise-client-urls http://{client}"""
    spawn(cleanup, [program, "--data-dir", directory, *flags.split()])
    connection = Connection(client)

    def text(data):
        return b64encode(data).decode()

    retry("the start", lambda: connection.call("GET", "/health"), 30)
    for first in range(0, options.keys, 500):
        puts = [
            {"requestPut": {"key": text(key), "value": text(value)}} for key, value in pairs(first)
        ]
        connection.call("POST", "/v3/kv/txn", {"success": puts})
    yield "HTTP PUT/s", wrk(client, options.keys, "etcd.lua")
