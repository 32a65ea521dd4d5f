"""The backups of a sharded cluster of every release are restored, as `sharding.md` says.

`recording/sharded_backup.py` has made the folder `sharded_backup`, which releases have since 0.7.0.
"""

from collections.abc import Callable
from pathlib import Path

import pytest

from support.homes import Home
from support.recordings import label, read_recording, recorded, run_checks
from support.sandbox import until

pytestmark = pytest.mark.needs_root


@pytest.mark.parametrize("folder", recorded("sharded_backup"), ids=label)
def test_two_backups_restore_all_data_of_a_lost_cluster(
    folder: Path, new_home: Callable[[str], Home]
) -> None:
    first, second = new_home("first"), new_home("second")
    secret = folder.parent / "secret"
    for home, lost, port in (first, "home", 7821), (second, "ship", 7822):
        flags = [f"--name={home.node.name}", "--seed=127.0.0.1:7921"]
        flags += [f"--http=127.0.0.1:{port}", f"--peer=127.0.0.1:{port + 100}"]
        home.run("restore", folder / f"{lost}.backup", "--secret-file", secret, *flags)
        home.serve()
    first.run("cluster", "wait", "--members=2", "--live")
    for lost in "home", "ship", "depot":
        first.run("cluster", "forget", lost, "--yes")
    first.run("cluster", "rebalance")
    for home in first, second:
        until("the layout", home.node.is_sharded)
    first.run("cluster", "wait", "--members=2")

    # Clients keep the tokens that they had before the loss.
    recording = read_recording(folder)
    run_checks(first.node.with_token(recording["admin_token"]), recording["checks"])
    for number in range(40):
        assert second.node.call("GET", f"/v1/kv/spread-{number}").body == b"value %d" % number
