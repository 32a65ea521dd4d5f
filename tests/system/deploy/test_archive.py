"""Makes the files of a release from the program under test, and checks the archive."""

import os

import pytest

from support.tools import BUILD_TIMEOUT_S, LICENCES, ROOT, require, run

pytestmark = [pytest.mark.slow, pytest.mark.timeout(BUILD_TIMEOUT_S)]


def test_the_archive_contains_the_program_and_the_licences(program, tmp_path):
    require("dh", "debhelper", "build-essential")
    require("npm", "npm")
    environment = {
        "DEBFULLNAME": "Ida Holm",
        "DEBEMAIL": "ida@example.org",
        "SOURCE_DATE_EPOCH": "1700000000",
        "CARGO_TARGET_DIR": str(tmp_path),
    }
    run("deploy/release", program, env=os.environ | environment)
    run("sha256sum", "--check", "SHA256SUMS", cwd=tmp_path / "dist")
    [archive] = tmp_path.glob("dist/*.tar.gz")
    run("tar", "-xzf", archive, "--strip-components=1", cwd=tmp_path)

    run(tmp_path / "bin/grapevine", "--version")
    documents = tmp_path / "share/doc/grapevine"
    for licence in LICENCES:
        assert (documents / licence).read_text() == (ROOT / licence).read_text()
    notices = (documents / "THIRD-PARTY-NOTICES").read_text()
    assert "\ntokio " in notices
    assert "\npreact " in notices
