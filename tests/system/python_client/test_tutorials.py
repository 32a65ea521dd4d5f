"""Runs the `sh` blocks of the tutorials on free ports. A `text` block is expected output.

The first block of a page builds and installs. Here, the fixtures do that.
"""

import os
import random
import re
import signal
import socket
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from support.nodes import ENVIRONMENT
from support.tools import ROOT, require

PORTS = [*range(7800, 7806), *range(7901, 7906), 8000]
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
    (tmp_path / "examples").mkdir()
    (tmp_path / example).write_text(on_free_ports(source))

    page = (ROOT / f"docs/tutorials/{name}.md").read_text()
    commands, expected = ["export GRAPEVINE_NODE=localhost:7801\n"], {}
    for language, block in re.findall(r"```(\w+)\n(.*?)```", page, re.S)[1:]:
        if language == "sh":
            commands.append(re.sub("(dev --empty.*) &", rf"\1 {DEV_FLAGS} & {WAIT_FOR_DEV}", block))
        elif language == "text":
            expected[len(commands) - 1] = block
        else:
            assert all(line in source for line in block.splitlines())

    script = on_free_ports(f"echo; echo {SEPARATOR}\n".join(commands))
    output = run_script(script, tmp_path, program, installed_client)
    for index, text in expected.items():
        assert f"\n{text}" in output.split(SEPARATOR)[index]
    # `ab` does not count an error status as a failed request.
    assert "Non-2xx" not in output
    if name == "one-worker":
        workers, pages = zip(*re.findall(r"(\w+) wrote page (\d+)", output), strict=True)
        assert workers[0] == "ann" != workers[-1]
        assert list(pages) == sorted(set(pages), key=int)
