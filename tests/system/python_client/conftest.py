"""Builds and installs the Python client as a user gets it."""

import sys

import pytest

from support.tools import ROOT, run


@pytest.fixture(scope="session")
def installed_client(tmp_path_factory):
    """A directory for $PYTHONPATH, in which pip has installed the wheel."""
    dist = tmp_path_factory.mktemp("dist")
    run(sys.executable, "-m", "flit_core.wheel", "--outdir", dist, cwd=ROOT / "clients/python")
    (wheel,) = dist.glob("*.whl")
    target = tmp_path_factory.mktemp("site-packages")
    flags = ["--no-deps", "--no-index", "--target", target]
    run(sys.executable, "-m", "pip", "install", *flags, wheel)
    return target
