"""Plays tests/data/redis/answers.txt, and compares every byte of the replies.

In the file, a line with a command is followed by its reply, as a JSON string. After `!` the reply
is not compared. All commands go over one connection to an empty server.

With REDIS_RECORD=1, the first test writes the replies of Redis into the file.
"""

import json
import os
import socket
import subprocess

import pytest

from support.nodes import host_and_port
from support.sandbox import until
from support.tools import ROOT, require

RECORDING = ROOT / "tests/data/redis/answers.txt"


def read_reply(stream):
    line = stream.readline()
    kind, count = line[:1], line[1:-2]
    if kind in (b"$", b"=") and count != b"-1":
        return line + stream.read(int(count) + 2)
    if kind in (b"*", b">", b"~", b"%") and count != b"-1":
        items = int(count) * (2 if kind == b"%" else 1)
        return line + b"".join(read_reply(stream) for _ in range(items))
    return line


def play(connection):
    """Returns the text of the recording, with the replies of this server."""
    lines = []
    with connection.makefile("rb") as stream:
        for line in RECORDING.read_text().splitlines():
            if line.startswith('"'):
                continue
            lines.append(line)
            if not line or line.startswith("#"):
                continue
            connection.sendall(line.removeprefix("!").encode() + b"\r\n")
            reply = read_reply(stream)
            if not line.startswith("!"):
                lines.append(json.dumps(reply.decode("latin-1")))
    return "\n".join(lines) + "\n"


@pytest.fixture
def real_redis(tmp_path_factory):
    """A connection to an empty Redis server."""
    # The path of a socket must be short, and `tmp_path` contains the name of the test.
    path = tmp_path_factory.mktemp("redis") / "socket"
    command = [require("redis-server", "redis-server"), "--port", "0", "--unixsocket", path]
    command += ["--save", "", "--dir", path.parent]
    with subprocess.Popen(command) as server, socket.socket(socket.AF_UNIX) as connection:
        try:
            until("Redis to listen", lambda: connection.connect_ex(str(path)) == 0)
            yield connection
        finally:
            server.kill()


def test_redis_gives_the_recorded_replies(real_redis):
    replies = play(real_redis)
    if os.environ.get("REDIS_RECORD") == "1":
        RECORDING.write_text(replies)
    assert replies == RECORDING.read_text()


def test_a_node_gives_the_recorded_replies(dev):
    address = host_and_port(dev.redis_urls[0].removeprefix("redis://"))
    with socket.create_connection(address, timeout=30) as connection:
        assert play(connection) == RECORDING.read_text()
