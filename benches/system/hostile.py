"""Opens many hostile connections to a node, and measures its memory and a good client's latency.

    python3 -m benches.system.hostile

The good client writes 1,000 keys before the connections are opened, and again while they are open.
The default of 10,000 connections needs a hard limit of at least 13,000 open files.
"""

import contextlib
import resource
import socket
import tempfile
import time

from tests.system.support.nodes import cpu_s, host_and_port, proc

from .common import argument_parser, print_header, print_row, start_node

UPGRADE = (
    "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\nsec-websocket-key: "
    + "A" * 22
    + "==\r\n"
)


def request(line, headers=""):
    return f"{line} HTTP/1.1\r\nhost: localhost\r\n{headers}\r\n".encode()


KINDS = {
    "silent": ("http", b""),
    "half a header": ("http", b"GET /ping HTTP/1.1\r\nhost: "),
    "half a body": (
        "http",
        request("PUT /v1/kv/half", "content-length: 40000\r\n") + bytes(20_000),
    ),
    "unfinished WebSocket frame": (
        "http",
        request("GET /v1/watch?prefix=none", UPGRADE) + b"\x82\xfd" + bytes(50),
    ),
    "unread value of 900 kB": ("http", request("GET /v1/kv/large")),
    "unread bundle": ("http", request("POST /v1/bundle/export")),
    "unread API description": ("http", request("GET /openapi.json")),
    "waits for a counter": ("http", request("GET /v1/counters/none?at-least=1&wait=60s")),
    "half a Redis command": ("redis", b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$40000\r\n" + bytes(20_000)),
    "unread Redis value": ("redis", b"GET large\r\n"),
    "silent peer": ("peer", b""),
}


def put(client, key, value):
    """Returns the time of one write in milliseconds."""
    began = time.perf_counter()
    response = client.fetch("PUT", f"/v1/kv/{key}", value)
    assert response.status == 204, response.body
    return (time.perf_counter() - began) * 1_000


def wait_until_quiet(node):
    """Returns when the node has handled the new connections, or after 10 seconds."""
    before = 0
    for _ in range(50):
        used = cpu_s(node.process)
        if used - before < 0.03:
            return
        before = used
        time.sleep(0.2)


def measure(options, listener, payload):
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory())
        node = start_node(
            stack, options.program, directory, "bench", redis="127.0.0.1:0", log_level="off"
        )
        client = node.connect()
        put(client, "large", bytes(900_000))
        alone = sorted(put(client, key, b"value") for key in range(1_000))
        for _ in range(options.connections):
            hostile = stack.enter_context(socket.socket())
            hostile.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4_096)
            # As on a real network. On loopback, the kernel would take a whole response at once.
            hostile.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1_400)
            hostile.settimeout(30)
            hostile.connect(host_and_port(getattr(node, listener)))
            hostile.sendall(payload)
        wait_until_quiet(node)
        client.close()
        under_attack = sorted(put(client, key, b"value") for key in range(1_000))
        memory = proc(node.process, "status", "VmHWM") // 1_024
        return (
            f"{memory} MiB",
            f"{alone[500]:.2f} ms",
            f"{under_attack[500]:.2f} ms",
            f"{under_attack[-1]:.0f} ms",
        )


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--connections", type=int, default=10_000, help="of each kind")
    options = parser.parse_args()
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    print_header("connections", "peak memory", "median write, alone", "under attack", "slowest")
    for kind, (listener, payload) in KINDS.items():
        print_row(kind, *measure(options, listener, payload))


if __name__ == "__main__":
    main()
