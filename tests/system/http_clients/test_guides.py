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
# The parts of the manual that a reader runs in order: the page, the first heading, and the heading
# that ends the part. Without the last, the part goes to the end of the page.
PARTS = {
    "api": ("interfaces/http.md", "The HTTP API"),
    "api-offline": ("interfaces/http.md", "Write an offline client"),
    "filters": ("guides/schemas.md", "Find records by their fields"),
    "import-records": ("interfaces/import.md", "Import and export", "Import and export contacts"),
}


def shell_blocks(page, first_heading, end_heading=None):
    text = (ROOT / "docs" / page).read_text()
    start = text.index(f"# {first_heading}\n")
    end = text.index(f"# {end_heading}\n", start) if end_heading else None
    return re.findall(r"```sh\n(.*?)```", text[start:end], re.S)


@pytest.mark.parametrize("name", PARTS)
def test_the_guide_prints_what_it_says(name, node, program, tmp_path):
    require("curl", "curl")
    # A stream has no end.
    blocks = [block for block in shell_blocks(*PARTS[name]) if " -N " not in block]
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
    setup, edit = shell_blocks(*PARTS["api-offline"])[:2]
    script = setup + edit + edit.replace("Analyst", "Pilot")
    script = re.sub(r"localhost:780\d", node.http, script)
    output = run("bash", "-ec", PRELUDE + script, env=ENVIRONMENT).stdout
    assert re.findall(r'"status":"(\w+)"', output) == ["applied", "applied"]
