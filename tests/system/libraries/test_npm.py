"""Makes the package for npm, and checks that it works without the repository."""

import tarfile
from pathlib import Path

import pytest

from support.tools import ROOT, require, run

pytestmark = pytest.mark.slow

CLIENT = ROOT / "clients/javascript"


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    require("npm", "npm")
    if not (CLIENT / "node_modules/.bin/tsc").exists():
        run("npm", "ci", "--no-audit", "--no-fund", "--ignore-scripts", cwd=CLIENT)
    directory = tmp_path_factory.mktemp("npm")
    run("npm", "pack", "--pack-destination", directory, cwd=CLIENT)
    [package] = directory.glob("*.tgz")
    return package


def test_the_package_contains_the_licences_and_the_types(package):
    with tarfile.open(package) as archive:
        names = {Path(path).name for path in archive.getnames()}
    assert {"LICENSE-APACHE", "LICENSE-MIT", "client.d.ts"} <= names


def test_the_package_can_be_installed_and_imported(package, tmp_path):
    run("npm", "install", "--no-audit", "--no-fund", "--prefix", ".", package, cwd=tmp_path)
    script = 'import { Grapevine, LocalCopy } from "grapevine-client"'
    run("node", "--input-type=module", "--eval", script, cwd=tmp_path)
