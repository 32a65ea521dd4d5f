"""Runs the daily operations of docs/interfaces/http.md with common HTTP clients and their defaults.

Each client sends JSON in the way that its own documentation shows first.
"""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from support.tools import ROOT, npm_install, require, run

FOLDER = Path(__file__).parent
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


# Each of these fixtures is a function that returns the command for one request. The command prints
# the body of the response as it arrives, and fails if the status is an error.


@pytest.fixture
def curl():
    def command(method, url, body):
        data = ["--json", body] if body else ["-d", ""] if method == "POST" else []
        return [require("curl", "curl"), "-sSN", "--fail-with-body", "-X", method, *data, url]

    return command


@pytest.fixture
def wget():
    def command(method, url, body):
        data = ["--header=Content-Type: application/json", f"--body-data={body}"] if body else []
        data = ["--body-data="] if method == "POST" and not body else data
        return [require("wget", "wget"), "-nv", "-O-", f"--method={method}", *data, url]

    return command


@pytest.fixture
def axios(monkeypatch):
    monkeypatch.setenv("NODE_PATH", str(npm_install(FOLDER)))
    return lambda *request: ["node", FOLDER / "with_axios.cjs", *request]


@pytest.fixture
def fetch():
    return lambda *request: [require("node", "nodejs"), FOLDER / "with_fetch.mjs", *request]


@pytest.fixture
def requests():
    return lambda *request: [sys.executable, FOLDER / "with_requests.py", *request]


@pytest.fixture
def java(tmp_path):
    run(require("javac", "default-jdk-headless"), "-d", tmp_path, FOLDER / "WithHttpClient.java")
    return lambda *request: ["java", "-cp", tmp_path, "WithHttpClient", *request]


def first_event(command, env):
    """Returns the data of the first event of a stream."""
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=env) as process:
        try:
            return next(line for line in process.stdout if line.startswith("data: {"))
        finally:
            process.kill()


def test_the_steps_cover_the_table_of_daily_operations():
    introduction = (ROOT / "docs/interfaces/http.md").read_text().split("\n## ")[0]
    operations = re.findall(r"(?m)^\| `(.+?)` \|", introduction)
    assert len(operations) <= 25
    assert set(operations) == {operation for operation, *_ in STEPS}


@pytest.mark.parametrize("client", ["curl", "wget", "axios", "fetch", "requests", "java"])
def test_the_daily_operations_work(node, request, client):
    make_command = request.getfixturevalue(client)
    env = {name: value for name, value in os.environ.items() if "proxy" not in name.lower()}
    node.call("PUT", "/v1/contacts/ada", {"name": "Ada"})
    _, position = node.changes()
    for operation, query, body, expected in STEPS:
        method, path = operation.format(key="a", id="ada").split()
        url = f"http://{node.http}{path}?{query.format(position=position)}".rstrip("?")
        command = make_command(method, url, json.dumps(body) if body else "")
        if path.endswith(STREAMS):
            assert expected in first_event(command, env), operation
        else:
            assert expected in run(*command, env=env).stdout, operation
        if method == "DELETE":
            assert node.send("GET", path).status == 404, operation
