"""The program for Windows, under Wine.

Wine 8 has no access lists, cannot replace an open file, and lets everybody read locked bytes. Only
Windows itself can test these. $GRAPEVINE_EXE names the program. Without it, the tests build one.
"""

import contextlib
import os
import re
import signal
import subprocess
from pathlib import Path

import pytest

from support.nodes import DEADLINE_S, ENVIRONMENT, until
from support.tools import BUILD_TIMEOUT_S, require, run, rust_target

pytestmark = [pytest.mark.slow, pytest.mark.timeout(BUILD_TIMEOUT_S)]

TARGET = "x86_64-pc-windows-gnu"
# Rust needs this function of Windows 10. Wine 8 has only the older one.
PROCESS_PRNG = """
#include <windows.h>
#include <ntsecapi.h>
BOOL WINAPI ProcessPrng(BYTE *bytes, SIZE_T count) { return RtlGenRandom(bytes, count); }
"""


def build(environment):
    rust_target(TARGET)
    run("cargo", "build", "--locked", "--target", TARGET, "--bin=grapevine", env=environment)
    return Path(environment["CARGO_TARGET_DIR"], TARGET, "debug", "grapevine.exe")


@pytest.fixture(scope="module")
def wine(request, tmp_path_factory):
    """The words of a command that starts the program in a new installation of Wine."""
    gcc = require("x86_64-w64-mingw32-gcc", "gcc-mingw-w64-x86-64-win32")
    require("wine", "wine", "wine64")
    exe = os.environ.get("GRAPEVINE_EXE") or build(request.getfixturevalue("cross_environment"))
    prefix = tmp_path_factory.mktemp("wine")
    # Without these two libraries, Wine downloads nothing.
    overrides = "mscoree,mshtml="
    env = ["env", f"WINEPREFIX={prefix}", "WINEDEBUG=-all", f"WINEDLLOVERRIDES={overrides}"]
    # The services of Wine would keep the pipes of the first command open.
    run(*env, "wineserver", "--persistent", capture_output=False)
    request.addfinalizer(lambda: run(*env, "wineserver", "--kill", check=False))
    run(*env, "wine", "wineboot", capture_output=False)
    library = prefix / "drive_c/windows/system32/bcryptprimitives.dll"
    if not library.exists():
        run(gcc, "-shared", "-o", library, "-xc", "-", input=PROCESS_PRNG)
    return [*env, "wine", Path(exe).resolve()]


@pytest.fixture
def grapevine(wine, tmp_path):
    """A function that runs a command to its end."""
    defaults = {"cwd": tmp_path, "env": ENVIRONMENT, "timeout": DEADLINE_S}
    return lambda line, **options: run(*wine, *line.split(), **defaults | options)


@pytest.fixture
def dev(wine, tmp_path):
    """Runs `dev` in a `with` block, and then kills it. Gives the process and the nodes' URLs."""

    @contextlib.contextmanager
    def start(*flags):
        command = [*wine, "dev", "--http-port=0", "--peer-port=0", "--redis-port=0", *flags]
        output = tmp_path / "output"
        with output.open("w") as file:
            process = subprocess.Popen(command, cwd=tmp_path, env=ENVIRONMENT, stdout=file)
        try:
            until("dev", lambda: "Ctrl-C" in output.read_text() or process.poll() is not None)
            assert process.poll() is None
            yield process, re.findall(r"node-\d\W+(http://\S+)", output.read_text())
        finally:
            process.kill()
            process.wait()

    return start


def test_a_write_reaches_another_node_and_survives_a_kill(dev, grapevine):
    with dev() as (_, urls):
        grapevine(f"kv put greeting hello --write-concern all --node {urls[0]}")
        assert grapevine(f"kv get greeting --node {urls[1]}").stdout.strip() == "hello"
    with dev() as (_, urls):
        assert grapevine(f"kv get greeting --node {urls[2]}").stdout.strip() == "hello"


def test_lock_refuses_to_run(grapevine):
    job = grapevine("lock job -- cmd /c exit 7", check=False)
    assert job.returncode == 1
    assert "needs Linux" in job.stderr


def test_a_data_directory_is_locked_until_its_node_stops(dev, grapevine, tmp_path):
    data = r"--data grapevine-data\node-1"
    with dev("--nodes=1") as (process, _):
        for command in ("serve --http 127.0.0.1:0 --peer 127.0.0.1:0", "verify"):
            refusal = grapevine(f"{command} {data}", check=False)
            assert refusal.returncode != 0
            assert "in use" in refusal.stderr
        grapevine("dev stop node-1")
        grapevine(f"verify {data}")
        grapevine("dev start node-1")
        # Wine passes it on as Ctrl-C.
        process.send_signal(signal.SIGINT)
        assert process.wait(DEADLINE_S) == 0
    assert "Stopping the nodes" in (tmp_path / "output").read_text()


def test_a_backup_can_be_restored_after_a_rotation_of_the_secret(dev, grapevine):
    with dev("--nodes=1") as (_, [url]):
        grapevine(f"kv put greeting hello --node {url}")
        grapevine(f"backup -o monday.backup --node {url}")
        grapevine(f"secret rotate --node {url}")
    grapevine("restore monday.backup --copy --data new/node-1 --secret-file grapevine-data/secret")
    with dev("--data=new") as (_, [url]):
        assert grapevine(f"kv get greeting --node {url}").stdout.strip() == "hello"
