#!/usr/bin/env python3
"""Opens 10,000 hostile connections of each kind to a node, and prints its memory and how long a good client waits.

    cargo build --release && benches/hostile.py [PROGRAM]

The good client writes 1,000 keys before the connections are opened, and again while they are open. Needs Linux, and a
hard limit of at least 13,000 open files.
"""

import contextlib
import http.client
import json
import pathlib
import resource
import socket
import subprocess
import sys
import tempfile
import time

PROGRAM = sys.argv[1] if sys.argv[1:] else pathlib.Path(__file__).parent.parent / "target/release/grapevine"
CONNECTIONS = 10_000
UPGRADE = "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\nsec-websocket-key: " + "A" * 22 + "==\r\n"


def request(line, headers=""):
    return f"{line} HTTP/1.1\r\nhost: localhost\r\n{headers}\r\n".encode()


KINDS = {
    "silent": ("http", b""),
    "half a header": ("http", b"GET /ping HTTP/1.1\r\nhost: "),
    "half a body": ("http", request("PUT /v1/kv/half", "content-length: 40000\r\n") + bytes(20_000)),
    "unfinished WebSocket frame": ("http", request("GET /v1/watch?prefix=none", UPGRADE) + b"\x82\xfd" + bytes(50)),
    "unread value of 900 kB": ("http", request("GET /v1/kv/large")),
    "unread bundle": ("http", request("GET /v1/bundle")),
    "unread API description": ("http", request("GET /openapi.json")),
    "waits for a counter": ("http", request("GET /v1/counters/none?at-least=1&wait=60s")),
    "half a Redis command": ("redis", b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$40000\r\n" + bytes(20_000)),
    "unread Redis value": ("redis", b"GET large\r\n"),
    "silent peer": ("peer", b""),
}


def put(client, key, value):
    """Returns the time of one write in milliseconds."""
    began = time.perf_counter()
    client.request("PUT", f"/v1/kv/{key}", value)
    response = client.getresponse()
    text = response.read()
    assert response.status == 204, text
    return (time.perf_counter() - began) * 1_000


def wait_until_quiet(node):
    """Returns when the node has handled the new connections, or after 10 seconds."""
    before = 0
    for _ in range(50):
        ticks = sum(map(int, pathlib.Path(f"/proc/{node.pid}/stat").read_text().split()[13:15]))
        if ticks - before < 3:
            return
        before = ticks
        time.sleep(0.2)


def measure(server, sent):
    with contextlib.ExitStack() as stack:
        data = stack.enter_context(tempfile.TemporaryDirectory())
        ports = [f"--{name}=127.0.0.1:0" for name in ("http", "peer", "redis")]
        command = [PROGRAM, "serve", "--name=bench", f"--data={data}", "--log-level=off", *ports]
        node = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
        stack.callback(node.kill)
        addresses = json.loads(node.stdout.readline())
        client = http.client.HTTPConnection(addresses["http"], timeout=60)
        put(client, "large", bytes(900_000))
        alone = sorted(put(client, key, b"value") for key in range(1_000))
        for _ in range(CONNECTIONS):
            hostile = stack.enter_context(socket.socket())
            hostile.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4_096)
            # As on a real network. On loopback, the kernel would take a whole response at once.
            hostile.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1_400)
            hostile.settimeout(30)
            hostile.connect(("127.0.0.1", int(addresses[server].split(":")[1])))
            hostile.sendall(sent)
        wait_until_quiet(node)
        client.close()
        beside = sorted(put(client, key, b"value") for key in range(1_000))
        status = pathlib.Path(f"/proc/{node.pid}/status").read_text().split()
        memory = int(status[status.index("VmHWM:") + 1]) // 1_024
        return f"{memory} MiB | {alone[500]:.2f} ms | {beside[500]:.2f} ms | {beside[-1]:.0f} ms"


resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
print("| connections | largest memory | median write, alone | beside them | slowest |\n|---|---|---|---|---|")
for kind, (server, sent) in KINDS.items():
    print(f"| {kind} | {measure(server, sent)} |", flush=True)
