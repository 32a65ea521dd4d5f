"""Installs the package for npm as its README says, and checks it without the repository."""

import shutil

import pytest

from support.tools import LICENCES, ROOT, code_block, require, run

pytestmark = pytest.mark.slow

CLIENT = "clients/javascript"


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    """The directory of a new project that has installed the package."""
    require("npm", "npm")
    project = tmp_path_factory.mktemp("npm") / "project"
    project.mkdir()
    clone = project.with_name("grapevine")
    shutil.copytree(
        ROOT / CLIENT, clone / CLIENT, symlinks=True, ignore=shutil.ignore_patterns("node_modules")
    )
    run("npm", "init", "--yes", cwd=project)
    run("sh", "-ec", code_block(f"{CLIENT}/README.md", "sh"), cwd=project)
    shutil.rmtree(clone)
    return project


def test_the_package_contains_the_licences_and_the_types(project):
    package = project / "node_modules/grapevine-client"
    assert (package / "types/client.d.ts").is_file()
    for licence in LICENCES:
        assert (package / licence).read_text() == (ROOT / licence).read_text()


def test_the_package_can_be_imported(project):
    script = 'import { Grapevine, LocalCopy } from "grapevine-client"'
    run("node", "--input-type=module", "--eval", script, cwd=project)
