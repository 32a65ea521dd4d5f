"""Builds for Windows and macOS on Linux."""

import os

import pytest

from support.tools import TARGET


@pytest.fixture(scope="session")
def cross_environment():
    """The environment variables for `cargo`."""
    return os.environ | {"CARGO_TARGET_DIR": str(TARGET / "platforms"), "CARGO_INCREMENTAL": "0"}
