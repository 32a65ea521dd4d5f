"""Checks the Debian package.

$DEB_PACKAGE  The package to check. By default, the tests build one.
$GRAPEVINE    The program for that package. By default, the tests make a release build.
$DEB_INSTALL  With 1, the tests also install, run and remove the package. This needs root, and
              changes this machine.
"""

import contextlib
import json
import os
import pwd
import re
import stat
import subprocess
from pathlib import Path

import pytest

from support.nodes import ENVIRONMENT
from support.tools import BUILD_TIMEOUT_S, ROOT, require, run, skip

# `needs_root` also demands namespaces, which the container of the release workflow cannot create.
pytestmark = [pytest.mark.slow, pytest.mark.timeout(BUILD_TIMEOUT_S)]

PROGRAM = Path("/usr/bin/grapevine")
CONFIG_DIRECTORY = Path("/etc/grapevine")
CONFIG = CONFIG_DIRECTORY / "grapevine.toml"
SECRET = CONFIG_DIRECTORY / "setup/cluster_secret"
DATA = Path("/var/lib/grapevine")


@pytest.fixture(scope="module")
def package():
    require("dpkg-deb", "dpkg")
    if path := os.environ.get("DEB_PACKAGE"):
        return Path(path).resolve(strict=True)
    require("dh", "debhelper", "build-essential")
    require("npm", "npm")
    # This package is not published, so the author of the commit can stand for the maintainer.
    name, email = run("git", "log", "-1", "--format=%an%n%ae").stdout.splitlines()
    environment = {"DEBFULLNAME": name, "DEBEMAIL": email} | os.environ
    program = os.environ.get("GRAPEVINE")
    arguments = [Path(program).resolve()] if program else []
    return Path(run("deploy/debian/build", *arguments, env=environment).stdout.strip())


@pytest.fixture(scope="module")
def contents(package, tmp_path_factory):
    """A directory with the files of the package."""
    directory = tmp_path_factory.mktemp("contents")
    run("dpkg-deb", "--extract", package, directory)
    return directory


@pytest.fixture
def installation(package):
    """Installs the package, and runs `init`. Afterwards, it removes its files and its user."""
    if os.environ.get("DEB_INSTALL") != "1":
        pytest.skip("set DEB_INSTALL=1 on a machine that may be changed")
    if os.geteuid() != 0:
        skip("only root can install the package")
    is_registered = succeeds("dpkg", "--status", "grapevine") or succeeds("id", "grapevine")
    if is_registered or CONFIG_DIRECTORY.exists() or DATA.exists():
        skip("Grapevine is already installed on this machine")
    try:
        run("dpkg", "--install", package)
        assert not SECRET.exists(), "a leaf must have no secret"
        grapevine("init")
        yield
    finally:
        run("dpkg", "--purge", "grapevine", check=False)
        run("rm", "-rf", DATA, CONFIG_DIRECTORY)
        if succeeds("id", "grapevine"):
            run("deluser", "--quiet", "--system", "grapevine")


def succeeds(*command):
    return run(*command, check=False).returncode == 0


def permissions(path):
    return f"{stat.filemode(path.stat().st_mode)} {path.owner()}:{path.group()}"


def grapevine(*arguments):
    return run(PROGRAM, *arguments, env=ENVIRONMENT).stdout.rstrip("\n")


@contextlib.contextmanager
def service():
    """Runs the node like the systemd unit, but on free ports. Yields its URL."""
    command = [PROGRAM, "serve", "--config", CONFIG, "--http=127.0.0.1:0", "--peer=127.0.0.1:0"]
    account = {"user": "grapevine", "group": "grapevine", "extra_groups": []}
    with subprocess.Popen(command, stdout=subprocess.PIPE, env=ENVIRONMENT, **account) as process:
        try:
            line = process.stdout.readline()
            assert line, "the node did not start"
            yield f"http://{json.loads(line)['http']}"
        finally:
            process.terminate()


def test_dpkg_reads_the_control_files(package):
    assert "Package: grapevine" in run("dpkg-deb", "--info", package).stdout


@pytest.mark.parametrize(
    "path",
    [
        "usr/bin/grapevine",
        "etc/grapevine/grapevine.toml",
        "lib/systemd/system/grapevine.service",
        "usr/share/bash-completion/completions/grapevine",
        "usr/share/doc/grapevine/docs/reference/settings.md",
        "usr/share/man/man1/grapevine.1.gz",
        "usr/share/man/man1/grapevine-serve.1.gz",
    ],
)
def test_the_package_contains(contents, path):
    # Newer versions of debhelper put lib/ below usr/.
    assert (contents / path).is_file() or (contents / "usr" / path).is_file()


def test_the_copyright_file_has_both_licences(contents):
    text = " ".join((contents / "usr/share/doc/grapevine/copyright").read_text().split())
    assert " ".join((ROOT / "LICENSE-MIT").read_text().split()) in text
    assert "/usr/share/common-licenses/Apache-2.0" in text


# These stand for a crate, linked C code, both kinds of JavaScript, and a crate without a licence
# file.
@pytest.mark.parametrize(
    "pattern", ["^tokio ", "For Zstandard software", "^preact ", "^swagger-ui-dist ", "^chitchat "]
)
def test_the_third_party_notices_contain(contents, pattern):
    notices = (contents / "usr/share/doc/grapevine/THIRD-PARTY-NOTICES").read_text()
    assert re.search(pattern, notices, re.MULTILINE)


def test_lintian_finds_no_error(package):
    lintian = require("lintian", "lintian")
    print(run(lintian, "--tag-display-limit", 0, "--fail-on", "error", package).stdout)


def test_the_installation_protects_the_secret_and_the_data(installation):
    assert permissions(CONFIG_DIRECTORY) == "drwxr-x--- root:grapevine"
    assert permissions(CONFIG) == "-rw-r--r-- root:root"
    assert permissions(SECRET) == "-rw------- grapevine:grapevine"
    assert permissions(DATA) == "drwx------ grapevine:grapevine"
    assert pwd.getpwnam("grapevine").pw_shell == "/usr/sbin/nologin"
    grapevine("secret", "show", SECRET)
    assert not succeeds("runuser", "-u", "nobody", "--", "cat", SECRET)


def test_dpkg_manages_only_the_configuration_file(installation):
    lines = run("dpkg-query", "--show", "--showformat", "${Conffiles}", "grapevine").stdout
    assert [line.split()[0] for line in lines.strip().splitlines()] == [str(CONFIG)]


def test_an_upgrade_keeps_the_secret_and_the_data(installation, package):
    secret = SECRET.read_text()
    with service() as url:
        grapevine("kv", "put", "greeting", "hello", "--node", url)
        assert grapevine("kv", "get", "greeting", "--node", url) == "hello"
        assert (DATA / "data.redb").owner() == "grapevine"

    run("dpkg", "--install", package)
    assert SECRET.read_text() == secret
    with service() as url:
        assert grapevine("kv", "get", "greeting", "--node", url) == "hello"


def test_a_removal_keeps_the_configuration_and_a_purge_keeps_only_the_data(installation):
    with service() as url:
        grapevine("kv", "put", "greeting", "hello", "--node", url)

    run("dpkg", "--remove", "grapevine")
    assert permissions(CONFIG) == "-rw-r--r-- root:root"
    assert permissions(SECRET) == "-rw------- grapevine:grapevine"

    assert run("dpkg", "--purge", "grapevine").stdout.count("is kept") == 1
    assert not CONFIG_DIRECTORY.exists()
    assert (DATA / "data.redb").owner() == "grapevine"
