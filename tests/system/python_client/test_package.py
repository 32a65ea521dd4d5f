"""The packages and the type annotations of the Python client."""

import runpy
import sys
import tarfile

from flit_core.buildapi import build_sdist

from support.tools import LICENCES, ROOT, run

SOURCE = ROOT / "clients/python/src/grapevine"


def test_the_wheel_installs_every_source_file_unchanged(installed_client):
    run("diff", "--recursive", "--exclude=__pycache__", SOURCE, installed_client / "grapevine")


def test_the_wheel_contains_the_licences(installed_client):
    [folder] = installed_client.glob("*.dist-info/licenses")
    for licence in LICENCES:
        assert (folder / licence).read_text() == (ROOT / licence).read_text()


def test_the_source_package_contains_the_licences(tmp_path, monkeypatch):
    monkeypatch.chdir(ROOT / "clients/python")
    name = build_sdist(tmp_path)
    with tarfile.open(tmp_path / name) as archive:
        for licence in LICENCES:
            file = archive.extractfile(f"{name.removesuffix('.tar.gz')}/{licence}")
            assert file.read() == (ROOT / licence).read_bytes()


def test_the_synchronous_client_is_generated_from_the_current_source():
    files = runpy.run_path(str(ROOT / "clients/python/generate_sync.py"))["generate"]()
    assert files
    for path, code in files.items():
        assert path.read_text() == code, "run clients/python/generate_sync.py"


def test_mypy_accepts_the_client_in_strict_mode():
    run(sys.executable, "-m", "mypy", "--strict", "--cache-dir", ROOT / "target/mypy", SOURCE)
