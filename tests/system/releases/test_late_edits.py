"""The data that a release has stored around late edits merges by today's rules.

`recording/late_edits.py` has made the folder `late_edits`, which releases have since 0.8.0.
"""

from collections.abc import Callable
from pathlib import Path

import pytest

from support.homes import FREE_PORTS, Home
from support.nodes import eventually
from support.recordings import label, read_recording, recorded, run_checks, unpack

pytestmark = [
    pytest.mark.needs_root,
    pytest.mark.parametrize("folder", recorded("late_edits"), ids=label),
]


def unpacked(home: Home, folder: Path) -> Home:
    unpack(folder / home.node.name / "setup", home.setup)
    unpack(folder / home.node.name / "data", home.data)
    return home


def test_a_rejoin_in_the_log_replays_to_the_same_cells(
    folder: Path, new_home: Callable[[str], Home]
) -> None:
    ship = unpacked(new_home("ship"), folder)
    run_checks(ship.serve(**FREE_PORTS), read_recording(folder)["ship_checks"])


def test_hidden_revocations_emptied_maps_and_baselines_keep_their_meaning(
    folder: Path, new_home: Callable[[str], Home]
) -> None:
    office = unpacked(new_home("office"), folder)
    recording = read_recording(folder)
    hub = office.serve(**recording["settings"])
    run_checks(hub, recording["checks"])
    unpacked(new_home("shop"), folder).serve(**FREE_PORTS)
    eventually(lambda: hub.call("GET", "/v1/counters/sales").json()["value"], 1)
    hub.stop()
    office.run("verify", "--data", office.data)
