"""Builds the programs of earlier releases. This needs the whole Git history."""

import os
import shutil
from pathlib import Path

from .sandbox import shell
from .tools import ROOT, TARGET, run


def old_program(origin):
    """Returns the program for `origin`, which is the path of a program or a Git revision."""
    return Path(origin).resolve() if Path(origin).is_file() else build(find_commit(origin))


def find_commit(revision):
    """If a release has no tag, the commit that added its fixtures stands for it."""
    result = run("git", "rev-parse", "--verify", f"{revision}^{{commit}}", check=False)
    if result.returncode == 0:
        return result.stdout.strip()
    fixtures = f"tests/data/releases/{revision.removeprefix('v')}"
    additions = ["--no-renames", "--diff-filter=A", "--format=%H"]
    commits = run("git", "log", *additions, "--", fixtures).stdout.split()
    assert commits, f"{revision} is not a program, a revision or a release"
    return commits[-1]


def build(commit):
    """Returns the program of a commit. It stays in target/upgrade for the next run."""
    # With an example, dependencies have the features of the tests, so they are not built again.
    command = "cargo build --locked --workspace --bin grapevine --example seed_join"
    folder = TARGET / "upgrade"
    # A debug build reads the web page from its source, so each commit keeps its own.
    source = folder / f"source-{commit}"
    program = source / "grapevine"
    if not program.exists():
        shutil.rmtree(source, ignore_errors=True)
        source.mkdir(parents=True)
        shell(f"git archive {commit} | tar -xm -C '{source}'", cwd=ROOT)
        # Cargo 1.91 and later share the dependencies through the build directory. A wrapper gives
        # our own crates other file names, so those of the two trees never mix.
        shared = {"CARGO_BUILD_BUILD_DIR": str(TARGET), "RUSTC_WORKSPACE_WRAPPER": "/usr/bin/env"}
        shell(command, cwd=source, env=os.environ | shared | {"CARGO_TARGET_DIR": str(folder)})
        shutil.copy(folder / "debug/grapevine", program)
    return program
