"""Counts the instructions of one request with callgrind, and fails if a count has risen by 5%.

    python3 -m benches.system.instructions           compares with instructions.json
    python3 -m benches.system.instructions --save    replaces that file

It counts all threads in user space, without flushes and periodic scans. Keys are random, among
50,000. Timers and the size of commits depend on the speed of the machine, so each figure is the
lowest of several rounds.
"""

import json
import random
import re
import shlex
import subprocess
import sys
import tempfile
import uuid
from pathlib import Path

from tests.system.support.nodes import ENVIRONMENT, JSON, Node, Redis

from .common import TOKEN_HEADER, argument_parser, put_values, session_tokens

FIGURES = Path(__file__).with_suffix(".json")
KEYS = 50_000
CONTACTS = 100
VALUE = "v" * 100
CONNECTIONS = 16
PIPELINE = 64
REQUESTS = 960
ROUNDS = 5
WARM_UP_READS = 10_000
MAX_RISE = 1.05
# Not counted: timers start this work, so a round on a slow machine would include more of it.
BACKGROUND = [
    "grapevine_store::files::data::Data::apply",
    "grapevine_store::reading::census::count_entities",
    "grapevine_requests::idempotency::IdempotencyKeys::excess_bytes",
    "grapevine_data::idempotency::plan::RecordPlan::new",
]


def key():
    return f"key:{random.randrange(KEYS):012}"


def contact():
    phones = [{"number": "+44 20 7946 0000"}]
    return json.dumps({"name": f"Ada {key()}", "title": "Clerk", "phones": phones})


def request(method, path, body=None, headers=None):
    return method, path, body, headers or {}


def over_http(node, next_request, tokens=()):
    """Sends one round of requests for each step of the generator."""
    connections = [node.connect() for _ in range(CONNECTIONS)]
    sessions = [{} for _ in connections]
    if tokens:
        sessions = [
            {TOKEN_HEADER: tokens[index * len(tokens) // CONNECTIONS]}
            for index in range(CONNECTIONS)
        ]
    while True:
        for _ in range(REQUESTS // CONNECTIONS):
            for connection, session in zip(connections, sessions, strict=True):
                method, path, body, headers = next_request()
                if session and method == "POST":
                    headers = headers | {
                        "Idempotency-Key": f"retry-{uuid.UUID(bytes=random.randbytes(16))}"
                    }
                connection.request(method, path, body, headers | session)
            for connection, session in zip(connections, sessions, strict=True):
                response = connection.getresponse()
                body = response.read()
                assert response.status < 300, body
                if session and TOKEN_HEADER in response.headers:
                    session[TOKEN_HEADER] = response.headers[TOKEN_HEADER]
        yield


def in_sessions(node, next_request):
    """Sends the last session token, and an idempotency key with a POST, as the clients do."""
    return over_http(node, next_request, session_tokens(node))


def over_redis(node, command):
    connection = Redis(node)
    while True:
        for _ in range(REQUESTS // PIPELINE):
            connection.pipeline([command() for _ in range(PIPELINE)])
        yield


ROWS = {
    "ping": (over_http, lambda: request("GET", "/ping")),
    "pipelined GET": (over_redis, lambda: ("GET", key())),
    "GET value": (over_http, lambda: request("GET", f"/v1/kv/{key()}")),
    "GET contact": (
        over_http,
        lambda: request("GET", f"/v1/contacts/c{random.randrange(CONTACTS)}"),
    ),
    "increment one counter": (over_http, lambda: request("POST", "/v1/counters/visits/increment")),
    "PUT value": (over_http, lambda: request("PUT", f"/v1/kv/{key()}", VALUE)),
    "pipelined SET": (over_redis, lambda: ("SET", key(), VALUE)),
    "POST contact": (over_http, lambda: request("POST", "/v1/contacts", contact(), JSON)),
}
ROWS |= {
    f"{name} in a session": (in_sessions, ROWS[name][1])
    for name in ("GET value", "increment one counter", "PUT value", "POST contact")
}


def fill(node):
    for first in range(0, KEYS, 1_000):
        put_values(node, [f"key:{number:012}" for number in range(first, first + 1_000)], VALUE)
    for number in range(CONTACTS):
        node.call("PUT", f"/v1/contacts/c{number}", contact(), JSON)


def count(node, directory, rounds):
    """Returns the instructions for one request of the next round."""

    def control(flag):
        return subprocess.check_output(
            ["callgrind_control", flag, str(node.process.pid)], stderr=subprocess.STDOUT
        )

    control("--zero")
    next(rounds)
    control("--dump")
    profile = max(directory.glob("profile.*"), key=lambda path: path.stat().st_mtime_ns)
    return int(re.search(rb"^summary: (\d+)", profile.read_bytes(), re.M)[1]) // REQUESTS


def measure(program, directory):
    wrapper = directory / "callgrind"
    command = [
        "valgrind",
        "--tool=callgrind",
        "--fair-sched=yes",
        f"--callgrind-out-file={directory}/profile",
    ]
    command += [f"--toggle-collect={function}" for function in BACKGROUND]
    command += ["--collect-atstart=yes", program]
    wrapper.write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
    wrapper.chmod(0o700)
    node = Node(program, directory, "node", redis="127.0.0.1:0")
    try:
        fill(node.start(env=ENVIRONMENT))
        node.program = wrapper
        for name, (protocol, next_request) in ROWS.items():
            # A stop flushes, so no row pays for the writes of an earlier one.
            node.stop()
            node.start(env=ENVIRONMENT)
            for _ in range(WARM_UP_READS // PIPELINE):
                Redis(node).pipeline([("GET", key()) for _ in range(PIPELINE)])
            rounds = protocol(node, next_request)
            yield name, min(count(node, directory, rounds) for _ in range(ROUNDS))
    finally:
        node.kill()


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--save", action="store_true", help="replace instructions.json")
    options = parser.parse_args()
    random.seed(1)
    saved = json.loads(FIGURES.read_text())
    figures = {}
    with tempfile.TemporaryDirectory() as directory:
        for name, figure in measure(options.program, Path(directory)):
            figures[name] = figure
            print(f"{name:36}{figure:9,}{figure / saved.get(name, figure) - 1:+8.1%}", flush=True)
    if options.save:
        FIGURES.write_text(json.dumps(figures, indent=2) + "\n")
    elif risen := [name for name in saved if figures[name] > MAX_RISE * saved[name]]:
        sys.exit(f"FAILED: more instructions for {', '.join(risen)}")


if __name__ == "__main__":
    main()
