"""Gives each test a private network, and machines whose clocks show the time of a recording."""

import contextlib
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from support.homes import Home
from support.namespaces import private_network
from support.recordings import read_recording
from support.sandbox import shell
from support.tools import faketime_library, require


@pytest.fixture
def new_home(program: Path, tmp_path: Path, folder: Path) -> Iterator[Callable[[str], Home]]:
    """A function that makes a `Home` with a name, for the recording in the test's `folder`.

    Invitations and access tokens expire, and absent members are evicted, so the clocks go back.
    The files name ports, which are free in the private network. Multicast cannot leave it.
    """
    require("ip", "iproute2")
    offset_s = read_recording(folder)["unix_ms"] // 1000 + 1 - int(time.time())
    clock = {"LD_PRELOAD": faketime_library(), "FAKETIME": f"{offset_s:+}"}
    clock["FAKETIME_DONT_FAKE_MONOTONIC"] = "1"
    with private_network(), contextlib.ExitStack() as homes:
        # A hub that listens on all addresses does not announce itself on loopback.
        shell("""ip link add lan type veth peer name other-end
            ip address add 192.0.2.1/24 dev lan
            ip link set lan up; ip link set other-end up""")
        yield lambda name: homes.enter_context(Home(program, tmp_path / name, **clock))
    for log in tmp_path.glob("*.log"):
        # pytest shows this only if the test failed.
        print(f"--- {log.stem}\n{log.read_text()[-3000:]}")
