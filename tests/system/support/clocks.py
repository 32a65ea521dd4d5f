"""Nodes whose time of day is not that of the machine."""

from .nodes import ENVIRONMENT
from .tools import require, run


def restart_with_clock(node, offset_s):
    """Restarts a node with a wrong time of day. Returns a function that sets another offset."""
    library = run(require("faketime", "faketime"), "-m", "-f", "+0", "printenv", "LD_PRELOAD")
    file = node.log.with_suffix(".clock")

    def move(offset_s):
        file.with_suffix(".new").write_text(f"{offset_s:+}")
        file.with_suffix(".new").replace(file)

    move(offset_s)
    node.kill()
    faketime = {"FAKETIME_NO_CACHE": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
    faketime |= {"LD_PRELOAD": library.stdout.strip(), "FAKETIME_TIMESTAMP_FILE": file}
    node.start(env=ENVIRONMENT | faketime)
    return move
