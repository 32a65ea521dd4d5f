"""The wheel and the type annotations of the Python client."""

import runpy
import sys

from support.tools import ROOT, run

SOURCE = ROOT / "clients/python/src/grapevine"


def test_the_wheel_installs_every_source_file_unchanged(installed_client):
    run("diff", "--recursive", "--exclude=__pycache__", SOURCE, installed_client / "grapevine")


def test_the_synchronous_client_is_generated_from_the_current_source():
    files = runpy.run_path(str(ROOT / "clients/python/generate_sync.py"))["generate"]()
    assert files
    for path, code in files.items():
        assert path.read_text() == code, "run clients/python/generate_sync.py"


def test_mypy_accepts_the_client_in_strict_mode():
    run(sys.executable, "-m", "mypy", "--strict", "--cache-dir", ROOT / "target/mypy", SOURCE)
