"""Runs the programs that the tests need, and installs them in CI."""

import contextlib
import fcntl
import importlib.util
import os
import re
import shlex
import shutil
import subprocess
import sys
from ipaddress import IPv4Address
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
# Tests install their libraries here.
INSTALL_DIR = ROOT / "target/system-tests"
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
LICENCES = ["LICENSE-APACHE", "LICENSE-MIT"]
IS_CI = os.environ.get("CI") == "true"
# The timeout of a test that compiles the workspace.
BUILD_TIMEOUT_S = 3 * 3600
# A loopback address that no other process uses. While a node is stopped, a parallel test could take
# its port on 127.0.0.1, but not on this address.
OWN_HOST = str(IPv4Address("127.1.0.0") + os.getpid())


def run(*command, check=True, **options):
    """Runs a command, and returns its `CompletedProcess` with `stdout` and `stderr` as text.

    If the command fails, the test fails and shows the output. `options` are those of
    `subprocess.run`. The default directory is the root of the repository.
    """
    __tracebackhide__ = True
    command = [str(word) for word in command]
    defaults = {"cwd": ROOT, "text": True}
    if "capture_output" not in options:
        defaults |= {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    if "input" not in options:
        defaults["stdin"] = subprocess.DEVNULL
    result = subprocess.run(command, **defaults | options)
    if check and result.returncode != 0:
        output = f"{result.stdout or ''}{result.stderr or ''}"
        pytest.fail(f"{shlex.join(command)} ended with status {result.returncode}:\n{output}")
    return result


def code_block(page, language, containing=""):
    """Returns the first code block that has a language and a text, in a file of the repository."""
    blocks = re.findall(rf"```{language}\n(.*?)```", (ROOT / page).read_text(), re.DOTALL)
    return next(block for block in blocks if containing in block)


def setup_commands(path):
    """Returns the commands in the comment at the top of a file of the repository."""
    lines = re.findall(r"^#     (.*\n)", (ROOT / path).read_text(), re.M)
    return "".join(lines).replace("\\\n", "").splitlines()


def slow(*values):
    """Returns a case of `parametrize` that runs only in the nightly run."""
    return pytest.param(*values, marks=pytest.mark.slow)


def skip(reason):
    """Skips a test that cannot run on this machine. With CI=true, the test fails instead."""
    __tracebackhide__ = True
    if IS_CI:
        pytest.fail(reason)
    pytest.skip(reason)


@contextlib.contextmanager
def locked(directory):
    """Runs the block while no other process has the lock of `directory`, as `flock` does."""
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def install_packages(*packages, unless=lambda: False):
    """Installs Debian packages, but only as root and with CI=true: other machines must not change.

    It installs nothing if the function `unless` returns true. Returns whether it may install.
    """
    if not (packages and IS_CI and os.geteuid() == 0 and shutil.which("apt-get")):
        return False
    install = ["timeout", 300, "apt-get", "install", "-qq", "--no-install-recommends", *packages]
    env = os.environ | {"DEBIAN_FRONTEND": "noninteractive"}
    # Parallel tests and the scripts in .ci/ install too, and apt does not wait for its lock.
    # `unless` needs the lock too, or it could find a package that is only half installed.
    with locked("/var/lib/apt"):
        if not unless() and run(*install, env=env, check=False).returncode != 0:
            run("timeout", 60, "apt-get", "update", "-qq", check=False)
            run(*install, env=env)
    return True


def require(program, *debian_packages):
    """Returns the path of a program. If it is missing, this installs it or calls `skip`."""
    __tracebackhide__ = True
    install_packages(*debian_packages, unless=lambda: shutil.which(program))
    path = shutil.which(program)
    if not path:
        hint = f" (Debian: {' '.join(debian_packages)})" if debian_packages else ""
        skip(f"{program} is missing{hint}")
    return path


def faketime_library():
    """Returns the path for `LD_PRELOAD`.

    The program could print it, but fails if a killed node with its process id left a semaphore.
    """
    prefix = Path(require("faketime", "faketime")).resolve().parents[1]
    name = "faketime/libfaketimeMT.so.1"
    return str(min([*prefix.glob(f"lib*/{name}"), *prefix.glob(f"lib/*/{name}")]))


def conda_install(name, *packages):
    """Installs packages of conda-forge in their own environment. Returns its `bin`."""
    prefix = INSTALL_DIR / f"{name}-conda"
    create = [require("micromamba"), "create", "--quiet", "--yes", "--prefix", prefix]
    result = run(*create, "--channel", "conda-forge", *packages, check=False)
    if result.returncode != 0:
        skip(f"{', '.join(packages)} cannot be installed: {result.stderr}")
    return prefix / "bin"


def rust_target(target: str) -> None:
    """Installs the standard library for another platform with CI=true, or calls `skip`."""
    __tracebackhide__ = True
    if Path(run("rustc", "--print=target-libdir", "--target", target).stdout.strip()).is_dir():
        return
    if not IS_CI:
        skip(f"a target of Rust is missing: rustup target add {target}")
    run(require("rustup"), "target", "add", target)


def require_module(name):
    """Calls `skip` if a library of requirements-slow.txt is missing."""
    __tracebackhide__ = True
    if not importlib.util.find_spec(name):
        skip(f"{name} is missing: pip install -r tests/system/requirements-slow.txt")


def npm_install(folder):
    """Installs the libraries of the package.json in `folder`. Returns their `node_modules`."""
    require("npm", "npm")
    prefix = INSTALL_DIR / f"{folder.name}-npm"
    prefix.mkdir(parents=True, exist_ok=True)
    flags = ["--prefer-offline", "--no-audit", "--no-fund", "--ignore-scripts"]
    with locked(prefix):
        for name in ("package.json", "package-lock.json"):
            shutil.copy(folder / name, prefix)
        # Unlike `npm ci`, this keeps the libraries of the last run. It also follows the lock file.
        result = run("npm", "install", *flags, cwd=prefix, check=False)
    if result.returncode != 0:
        skip(f"{folder.name}/package.json cannot be installed: {result.stderr}")
    return prefix / "node_modules"


def create_venv(folder):
    """Installs the requirements.txt in `folder` in its own environment. Returns its `bin`."""
    venv = INSTALL_DIR / f"{folder.name}-venv"
    run(sys.executable, "-m", "venv", venv)
    install = ["install", "--no-compile", "--requirement", folder / "requirements.txt"]
    result = run(venv / "bin/python", "-m", "pip", *install, check=False)
    if result.returncode != 0:
        skip(f"{folder.name}/requirements.txt cannot be installed: {result.stderr}")
    return venv / "bin"
