"""Runs the `sh` blocks of the tutorials on free ports. A `text` block is expected output.

The first block of a page builds and installs, which `.ci/python` has done.
"""

import os
import random
import re
import signal
import socket
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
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


def run(script, directory):
    (directory / "grapevine").symlink_to(os.environ["GRAPEVINE"])
    env = {**os.environ, "TMPDIR": str(directory), "PATH": f"{directory}:{os.environ['PATH']}"}
    log = directory / "output"
    with log.open("a") as output:
        shell = subprocess.Popen(
            ["bash", "-ec", script], cwd=directory, env=env, stdout=output, process_group=0
        )
    try:
        assert shell.wait() == 0
    finally:
        with suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
        print(log.read_text())
    return log.read_text()


@pytest.mark.parametrize("name", ["phone-book", "key-value-store", "visit-counter", "one-worker"])
def test_the_tutorial_works_as_written(name, tmp_path):
    ports = free_ports()

    def on_free_ports(text):
        return re.sub("|".join(ports), lambda port: ports[port[0]], text)

    example = f"examples/{name.replace('-', '_')}.py"
    program = (ROOT / example).read_text()
    (tmp_path / "examples").mkdir()
    (tmp_path / example).write_text(on_free_ports(program))

    page = (ROOT / f"docs/tutorials/{name}.md").read_text()
    commands, expected = ["export GRAPEVINE_NODE=localhost:7801\n"], {}
    for language, block in re.findall(r"```(\w+)\n(.*?)```", page, re.S)[1:]:
        if language == "sh":
            commands.append(re.sub("(dev --empty.*) &", rf"\1 {DEV_FLAGS} & {WAIT_FOR_DEV}", block))
        elif language == "text":
            expected[len(commands) - 1] = block
        else:
            assert all(line in program for line in block.splitlines())

    output = run(on_free_ports(f"echo; echo {SEPARATOR}\n".join(commands)), tmp_path)
    for index, text in expected.items():
        assert f"\n{text}" in output.split(SEPARATOR)[index]
    # `ab` does not count an error status as a failed request.
    assert "Non-2xx" not in output
    if name == "one-worker":
        workers, pages = zip(*re.findall(r"(\w+) wrote page (\d+)", output))
        assert workers[0] == "ann" != workers[-1]
        assert list(pages) == sorted(set(pages), key=int)
