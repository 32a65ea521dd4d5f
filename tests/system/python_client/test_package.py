"""The wheel and the type annotations of the Python client."""

import sys

from support.tools import ROOT, run

SOURCE = ROOT / "clients/python/src/grapevine"


def test_the_wheel_installs_every_source_file_unchanged(installed_client):
    run("diff", "--recursive", "--exclude=__pycache__", SOURCE, installed_client / "grapevine")


def test_mypy_accepts_the_client_in_strict_mode():
    run(sys.executable, "-m", "mypy", "--strict", "--cache-dir", ROOT / "target/mypy", SOURCE)
