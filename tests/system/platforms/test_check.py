"""The Rust code compiles for Windows and macOS. Nothing is linked or run."""

from pathlib import Path

import pytest

from support.tools import BUILD_TIMEOUT_S, run, rust_target

pytestmark = [pytest.mark.slow, pytest.mark.timeout(BUILD_TIMEOUT_S)]


@pytest.mark.parametrize("target", ["aarch64-apple-darwin", "x86_64-pc-windows-msvc"])
def test_the_program_and_its_tests_pass_cargo_check_without_warnings(cross_environment, target):
    rust_target(target)
    skip_c = Path(__file__).with_name("skip-c")
    tools = ["TARGET_CC", "TARGET_CXX", "TARGET_AR"]
    environment = cross_environment | dict.fromkeys(tools, skip_c)
    # Without this, blake3 needs the assembler of Microsoft.
    environment["CARGO_FEATURE_PURE"] = "1"
    flags = ["--locked", "--workspace", "--all-targets", "--keep-going", "--color=never"]
    output = run("cargo", "check", *flags, "--target", target, env=environment).stderr
    assert "warning:" not in output, output
