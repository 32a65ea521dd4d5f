"""Installs the Python client in each way that its README shows, and merges an offline edit."""

import shlex
import sys

import pytest

from support.tools import code_block, run

pytestmark = pytest.mark.slow

# For each way, a text by which we find its commands.
SOURCES = {"git": "git+", "clone": "pip install ./", "package": "pip wheel"}

# The edit is made from an old version, before another write reaches the node.
MERGE = """
import sys
from grapevine import Client, edit_group

with Client(sys.argv[1]) as client:
    client.maps.put("vans/7", {"driver": "Ann", "oil": "low"})
    [van] = client.maps.list("vans/")
    edit = {"collection": "maps", "op": "patch", "key": "vans/7", "patch": {"oil": "full"}}
    offline = edit_group([edit | {"version": van["version"]}])
    client.maps.patch("vans/7", {"driver": "Bob"})
    client.merge(offline)
"""


@pytest.mark.parametrize("source", SOURCES)
def test_the_installed_client_merges_an_offline_edit(source, install, node):
    commands = code_block("clients/python/README.md", "sh", SOURCES[source])
    venv = f'{shlex.quote(sys.executable)} -m venv "$PROJECT"; . "$PROJECT/bin/activate"'
    project = install(f"{venv}\n{commands}", in_clone=source != "git")
    run(project / "bin/python", "-I", "-c", MERGE, node.http, cwd=project)
    assert node.call("GET", "/v1/maps/vans/7").json() == {"driver": "Bob", "oil": "full"}
