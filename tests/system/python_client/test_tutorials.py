"""Runs the `sh` blocks of the tutorials on free ports. A `text` block is expected output.

The page of the playground has their set-up. Its first block builds and installs. Here, the fixtures
do that. The pages on leases and troubleshooting need only `grapevine dev`, so they run here too.
"""

import os
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from support.nodes import ENVIRONMENT
from support.tools import ROOT, code_block, require

PORTS = [*range(7800, 7806), *range(7901, 7906), 8000]
PLAYGROUND = "docs/tutorials/playground.md"
SEPARATOR = "-- next block --"
DEV_FLAGS = "--http-port 7801 --peer-port 0 --redis-port 0"
WAIT_FOR_DEV = "until [ -e grapevine-data/playground.url ]; do kill -0 $!; sleep 0.1; done"


def free_ports():
    """Maps `PORTS` to consecutive free ports, below those of the JavaScript tests."""
    while True:
        first = random.randrange(9_000, 10_900)
        with suppress(OSError):
            for port in range(first, first + len(PORTS)):
                socket.create_server(("127.0.0.1", port)).close()
            return {str(old): str(new) for new, old in enumerate(PORTS, first)}


def run_script(script, directory, program, installed_client):
    (directory / "grapevine").symlink_to(program)
    env = ENVIRONMENT | {
        "TMPDIR": str(directory),
        "PATH": f"{directory}:{Path(sys.executable).parent}:{os.environ['PATH']}",
        "PYTHONPATH": str(installed_client),
    }
    log = directory / "output"
    with log.open("a") as output:
        shell = subprocess.Popen(
            ["bash", "-ec", script], cwd=directory, env=env, stdout=output, process_group=0
        )
    try:
        assert shell.wait(timeout=120) == 0
    finally:
        with suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
        print(log.read_text())
    return log.read_text()


def test_the_commands_of_the_playground_show_a_conflict(program, installed_client, tmp_path):
    ports = free_ports()
    start = f"export GRAPEVINE_NODE=localhost:7801\ngrapevine dev {DEV_FLAGS} & {WAIT_FOR_DEV}"
    *edits, conflicts = code_block(PLAYGROUND, "sh").splitlines()
    script = "\n".join([start, *edits, f"echo {SEPARATOR}", conflicts])
    script = re.sub("|".join(ports), lambda port: ports[port[0]], script)
    output = run_script(script, tmp_path, program, installed_client)
    assert "Captain" in output.split(SEPARATOR)[1]


def test_the_commands_on_leases_and_on_troubleshooting_run(program, installed_client, tmp_path):
    require("curl", "curl")
    require("jq", "jq")
    (tmp_path / "report.sh").write_text("#!/bin/sh\necho report $GRAPEVINE_FENCING_TOKEN\n")
    (tmp_path / "report.sh").chmod(0o755)
    leases = re.findall(r"(?s)```sh\n(.*?)```", (ROOT / "docs/interfaces/leases.md").read_text())
    troubleshooting = "docs/operations/troubleshooting.md"
    script = f"""export GRAPEVINE_NODE=localhost:7801
        curl() {{ command curl --silent --fail-with-body "$@"; }}
        grapevine dev --empty {DEV_FLAGS} & {WAIT_FOR_DEV}
        {"".join(leases).replace("ann bob eve", "node-1 node-2 node-3")}
        {code_block(troubleshooting, "sh", "readyz")}
        echo {SEPARATOR}; grapevine kv get report; grapevine kv get report/state; echo {SEPARATOR}
        kill $!; wait $!
        {code_block(troubleshooting, "sh", "salvage")}"""
    script = script.replace("/var/lib/grapevine", "grapevine-data/node-1")
    script = script.replace("7801", free_ports()["7801"])
    output = run_script(script, tmp_path, program, installed_client)
    running, values, stopped = output.split(SEPARATOR)
    assert re.search(r"(?m)^report \d+$", running)
    assert "3 members" in running
    assert values.count("done") == 2
    assert " 0 errors" in stopped and " 0 losses" in stopped


@pytest.mark.parametrize("name", ["phone-book", "key-value-store", "visit-counter", "one-worker"])
def test_the_tutorial_works_as_written(name, program, installed_client, tmp_path):
    if name == "visit-counter":
        require("ab", "apache2-utils")
        require("curl", "curl")
    ports = free_ports()

    def on_free_ports(text):
        return re.sub("|".join(ports), lambda port: ports[port[0]], text)

    example = f"examples/{name.replace('-', '_')}.py"
    source = (ROOT / example).read_text()
    shutil.copytree(ROOT / "examples/comments", tmp_path / "examples/comments")
    (tmp_path / example).write_text(on_free_ports(source))

    page = (ROOT / f"docs/tutorials/{name}.md").read_text()
    copy, clean_up = (code_block(PLAYGROUND, "sh", text) for text in ["mktemp", "kill"])
    commands, expected = ["export GRAPEVINE_NODE=localhost:7801\n", copy], {}
    for language, block in re.findall(r"```(\w+)\n(.*?)```", page, re.S):
        if language == "sh":
            commands.append(re.sub("(dev --empty.*) &", rf"\1 {DEV_FLAGS} & {WAIT_FOR_DEV}", block))
        elif language == "text":
            expected[len(commands) - 1] = block
        else:
            assert all(line in source for line in block.splitlines())

    script = on_free_ports(f"echo; echo {SEPARATOR}\n".join([*commands, clean_up]))
    output = run_script(script, tmp_path, program, installed_client)
    for index, text in expected.items():
        assert f"\n{text}" in output.split(SEPARATOR)[index]
    # `ab` does not count an error status as a failed request.
    assert "Non-2xx" not in output
    if name == "one-worker":
        workers, pages = zip(*re.findall(r"(\w+) wrote page (\d+)", output), strict=True)
        assert workers[0] == "ann" != workers[-1]
        assert list(pages) == sorted(set(pages), key=int)
