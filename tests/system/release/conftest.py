"""The files of a release for Linux, for x86-64 and arm64. The tests need an x86-64 machine.

$GRAPEVINE_DIST names a folder with these files. Without it, the tests make two optimized builds.
"""

import functools
import os
import platform
from pathlib import Path

import pytest

from support.tools import ROOT, TARGET, create_venv, require, run, rust_target, skip


@pytest.fixture(scope="session")
def tools():
    """The folder with maturin, uvx and pipx."""
    return create_venv(Path(__file__).parent)


@pytest.fixture(scope="session")
def release_file(tools):
    """A function that returns the file for a CPU and a suffix, such as `aarch64` and `whl`."""
    if platform.machine() != "x86_64":
        skip("these tests need an x86-64 machine")

    def find(cpu, suffix):
        folder = ROOT / (os.environ.get("GRAPEVINE_DIST") or build(cpu, tools))
        debian_name = {"x86_64": "amd64", "aarch64": "arm64"}[cpu]
        pattern = f"*_{debian_name}.deb" if suffix == "deb" else f"*linux*{cpu}.{suffix}"
        files = list(folder.glob(pattern))
        assert len(files) == 1, f"{folder} must have one file {pattern}"
        return files[0]

    return find


@functools.cache
def build(cpu, tools):
    require("dh", "debhelper")
    require("npm", "npm")
    require("qemu-aarch64", "qemu-user")
    require("/usr/aarch64-linux-gnu/lib/ld-linux-aarch64.so.1", "libc6-arm64-cross")
    rust_target(f"{cpu}-unknown-linux-gnu")
    target = TARGET / "portable"
    environment = {
        "PATH": f"{tools}:{os.environ['PATH']}",
        "CARGO_TARGET_DIR": str(target),
        "SOURCE_DATE_EPOCH": run("git", "log", "-1", "--format=%ct").stdout.strip(),
    }
    run("deploy/release", "--target", f"{cpu}-unknown-linux-gnu", env=os.environ | environment)
    return target / "dist"
