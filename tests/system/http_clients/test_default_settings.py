"""Runs the daily operations of docs/interfaces/http.md with common HTTP clients and their defaults.

Each client sends JSON in the way that its own documentation shows first.
"""

import json
import os
import re
import subprocess
import sys
from pathlib import Path
from subprocess import PIPE

import pytest

from support.tools import ROOT, npm_install, require, run

FOLDER = Path(__file__).parent
NO_PROXY = {name: value for name, value in os.environ.items() if "proxy" not in name.lower()}
STREAMS = ("/stream", "/watch")
BATCH = {"writes": [{"collection": "counters", "op": "increment", "key": "a", "by": 7}]}
# This note makes the list of contacts long enough to be compressed.
NOTE = "long " * 400

# The operation, its query, its JSON body, and a part of the response.
STEPS = [
    ("PUT /v1/kv/{key}", "ttl=600s", {"text": "hello"}, ""),
    ("GET /v1/kv/{key}", "", None, "hello"),
    ("GET /v1/kv", "", None, '"key":"a"'),
    ("DELETE /v1/kv/{key}", "", None, ""),
    ("POST /v1/counters/{key}/increment", "", None, '"value":1'),
    ("POST /v1/counters/{key}/increment", "", {"by": -3}, '"value":-2'),
    ("POST /v1/batch", "", BATCH, '"value":5'),
    ("GET /v1/counters/{key}", "at-least=5&wait=5", None, '"value":5'),
    ("PUT /v1/maps/{key}", "", {"x": 1}, '{"x":1}'),
    ("PATCH /v1/maps/{key}", "", {"y": 2}, '{"x":1,"y":2}'),
    ("PATCH /v1/maps/{key}", "ttl=1h", None, '{"x":1,"y":2}'),
    ("GET /v1/maps/{key}", "", None, '{"x":1,"y":2}'),
    ("DELETE /v1/maps/{key}", "", None, ""),
    ("PATCH /v1/sets/{key}", "", {"add": ["ada"]}, '"size":1'),
    ("GET /v1/sets/{key}/members", "", None, '["ada"]'),
    ("POST /v1/topics/{key}/messages", "", {"author": "ada", "body": "news"}, '"news"'),
    ("GET /v1/topics/{key}/messages", "", None, '"news"'),
    ("GET /v1/topics/{key}/stream", "since=0", None, '"news"'),
    ("POST /v1/contacts", "", {"name": "Grace", "note": NOTE}, '"Grace"'),
    ("PATCH /v1/contacts/{id}", "", {"title": "Countess"}, '"Countess"'),
    ("GET /v1/contacts/{id}", "", None, '"Countess"'),
    ("GET /v1/contacts", "", None, '"Grace"'),
    ("DELETE /v1/contacts/{id}", "", None, ""),
    ("GET /v1/conflicts", "", None, '"items":[]'),
    ("GET /v1/conflicts/count", "", None, '"contacts":0'),
    ("GET /v1/watch", "collection=counters&since={position}", None, '"value":5'),
]


# Each of the fixtures below is a function that sends a request with a method, a URL and a body. It
# returns the body of the response, or the first event of a stream. It fails after an error status.


def output(command, url):
    """Runs a program that sends one request."""
    if not url.partition("?")[0].endswith(STREAMS):
        return run(*command, url, env=NO_PROXY).stdout
    with subprocess.Popen([*command, url], stdout=PIPE, text=True, env=NO_PROXY) as process:
        try:
            return next(line for line in process.stdout if line.startswith("data: {"))
        finally:
            process.kill()


def script(*command, **variables):
    """Runs one script for all requests, because its start takes much longer than a request.

    The script reads each request as a line with tabs. It prints the first line of the response
    that has a JSON object, or an empty line. After an error status, it ends.
    """

    def send(method, url, body):
        print(method, url, body, sep="\t", file=process.stdin, flush=True)
        line = process.stdout.readline()
        assert line, f"{method} {url} failed"
        assert line.startswith("data: {") == url.partition("?")[0].endswith(STREAMS)
        return line

    env = NO_PROXY | variables
    with subprocess.Popen(command, stdin=PIPE, stdout=PIPE, text=True, env=env) as process:
        yield send
        process.kill()


@pytest.fixture
def curl():
    command = [require("curl", "curl"), "-sSN", "--fail-with-body"]

    def send(method, url, body):
        data = ["--json", body] if body else ["-d", ""] if method == "POST" else []
        return output([*command, "-X", method, *data], url)

    return send


@pytest.fixture
def wget():
    command = [require("wget", "wget"), "-nv", "-O-"]

    def send(method, url, body):
        data = ["--header=Content-Type: application/json", f"--body-data={body}"] if body else []
        data = ["--body-data="] if method == "POST" and not body else data
        return output([*command, f"--method={method}", *data], url)

    return send


@pytest.fixture
def axios():
    yield from script("node", FOLDER / "with_axios.cjs", NODE_PATH=npm_install(FOLDER))


@pytest.fixture
def fetch():
    yield from script(require("node", "nodejs"), FOLDER / "with_fetch.mjs")


@pytest.fixture
def requests():
    yield from script(sys.executable, FOLDER / "with_requests.py")


@pytest.fixture
def java():
    # With the compiler of the JDK, `java` can run a source file.
    require("javac", "default-jdk-headless")
    yield from script("java", "-XX:TieredStopAtLevel=1", FOLDER / "WithHttpClient.java")


def test_the_steps_cover_the_table_of_daily_operations():
    introduction = (ROOT / "docs/interfaces/http.md").read_text().split("\n## ")[0]
    operations = re.findall(r"(?m)^\| `(.+?)` \|", introduction)
    assert len(operations) <= 25
    assert set(operations) == {operation for operation, *_ in STEPS}


@pytest.mark.parametrize("client", ["curl", "wget", "axios", "fetch", "requests", "java"])
def test_the_daily_operations_work(node, request, client):
    send = request.getfixturevalue(client)
    node.call("PUT", "/v1/contacts/ada", {"name": "Ada"})
    _, position = node.changes()
    for operation, query, body, expected in STEPS:
        method, path = operation.format(key="a", id="ada").split()
        url = f"http://{node.http}{path}?{query.format(position=position)}".rstrip("?")
        assert expected in send(method, url, json.dumps(body) if body else ""), operation
        if method == "DELETE":
            assert node.send("GET", path).status == 404, operation
