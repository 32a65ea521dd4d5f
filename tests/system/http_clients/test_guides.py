"""Runs the `sh` blocks of the guides. JSON in the comment of a command is part of its output."""

import os
import re
from itertools import pairwise

import pytest

from support.nodes import ENVIRONMENT
from support.tools import ROOT, require, run

RESULT = re.compile(r'  # (?:\d{3} )?([{"][^;\n]*).*')
SEPARATOR = "-- next command --"
# The separator comes before each command. An error status stops the script.
PRELUDE = f"""
curl() {{ command curl -sS --noproxy '*' --fail-with-body "$@"; }}
trap 'echo {SEPARATOR}' DEBUG
"""


@pytest.mark.parametrize("name", ["api", "api-offline", "filters", "import-records"])
def test_the_guide_prints_what_it_says(name, node, program, tmp_path):
    require("curl", "curl")
    page = (ROOT / f"docs/guides/{name}.md").read_text()
    # A stream has no end.
    blocks = [block for block in re.findall(r"```sh\n(.*?)```", page, re.S) if " -N " not in block]
    script = re.sub(r"localhost:780\d", node.http, "".join(blocks))
    (tmp_path / "grapevine").symlink_to(program)
    env = ENVIRONMENT | {"PATH": f"{tmp_path}:{os.environ['PATH']}", "GRAPEVINE_NODE": node.http}
    marked = RESULT.sub("; echo CHECK", script)
    outputs = run("bash", "-ec", PRELUDE + marked, cwd=tmp_path, env=env).stdout.split(SEPARATOR)
    checked = [output for output, after in pairwise(outputs) if after.strip() == "CHECK"]
    assert checked
    for expected, output in zip(RESULT.findall(script), checked, strict=True):
        assert expected in output


def test_a_reader_can_repeat_an_offline_edit_with_another_patch(node):
    require("curl", "curl")
    page = (ROOT / "docs/interfaces/http.md").read_text()
    setup, edit = re.findall(r"```sh\n(.*?)```", page, re.S)[:2]
    script = setup + edit + edit.replace("Analyst", "Pilot")
    script = re.sub(r"localhost:780\d", node.http, script)
    output = run("bash", "-ec", PRELUDE + script, env=ENVIRONMENT).stdout
    assert re.findall(r'"status":"(\w+)"', output) == ["applied", "applied"]
