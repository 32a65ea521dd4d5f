"""Installs the Python client as its README says."""

import sys

import pytest

from support.tools import code_block, run

pytestmark = pytest.mark.slow


def test_a_new_environment_can_install_and_import_the_client(tmp_path):
    run(sys.executable, "-m", "venv", tmp_path)
    commands = code_block("clients/python/README.md", "sh")
    run("sh", "-ec", f". {tmp_path}/bin/activate\n{commands}")
    run(tmp_path / "bin/python", "-I", "-c", "from grapevine import Client")
