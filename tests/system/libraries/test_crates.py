"""Makes the packages for crates.io, and checks that they work without the repository.

They also install the program from these packages, and from a Git URL as the README says.
The tests publish nothing. `-k "not builds"` leaves out those that compile.
"""

import os
import re
import shutil
import tarfile
import tempfile
import tomllib

import pytest

from support.sandbox import until
from support.tools import BUILD_TIMEOUT_S, LICENCES, ROOT, code_block, run

pytestmark = [pytest.mark.slow, pytest.mark.timeout(BUILD_TIMEOUT_S)]

PACKAGE = [ROOT / "deploy/crates", "package"]


@pytest.fixture(scope="module")
def target():
    """A new target directory.

    Cargo assumes that a version of a packaged crate never changes. In the directory of an earlier
    run, it would build each package against the inner crates of that run.
    """
    with tempfile.TemporaryDirectory() as directory:
        yield directory


@pytest.fixture(scope="module")
def crates(tmp_path_factory):
    """The path of each package, by the name of its crate."""
    directory = tmp_path_factory.mktemp("crates")
    build(*PACKAGE, "--no-verify", "--target-dir", directory)
    paths = list(directory.glob("package/*.crate"))
    assert paths
    return {re.sub(r"-\d.*", "", path.name): path for path in paths}


@pytest.fixture(params=["git", "package"])
def program(request, install, target, tmp_path):
    """The program, as `cargo install` builds it. The fixture `start_node` then runs this one."""
    root = tmp_path / "cargo"
    if request.param == "git":
        commands = code_block("README.md", "sh", "cargo install")
        install(commands, CARGO_INSTALL_ROOT=str(root), CARGO_TARGET_DIR=target)
    else:
        # The unpacked packages stand in for crates.io.
        folders = {}
        for name, crate in request.getfixturevalue("crates").items():
            shutil.unpack_archive(crate, tmp_path, "gztar", filter="data")
            folders[name] = tmp_path / crate.stem
        options = ["--path", folders.pop("grapevine-db"), "--root", root, "--target-dir", target]
        for name, folder in folders.items():
            options += ["--config", f"patch.crates-io.{name}.path='{folder}'"]
        build("cargo", "install", "--debug", *options)
    return root / "bin/grapevine"


def build(*command):
    # The inner packages do not have the profiles of the workspace.
    profile = {"CARGO_PROFILE_DEV_DEBUG": "false", "CARGO_INCREMENTAL": "0"}
    run(*command, env=os.environ | profile)


def read(crate, path):
    """Returns the text of a file in a package."""
    with tarfile.open(crate) as archive:
        return archive.extractfile(f"{crate.stem}/{path}").read().decode()


@pytest.mark.parametrize(
    ("name", "path"),
    [
        ("grapevine-db", "docs/README.md"),
        ("grapevine-web", "page/index.html"),
        ("grapevine-javascript", "src/client.js"),
    ],
)
def test_the_package_contains(crates, name, path):
    assert read(crates[name], path)


def test_each_package_declares_and_contains_our_licence(crates):
    for name, crate in crates.items():
        manifest = tomllib.loads(read(crate, "Cargo.toml"))
        assert manifest["package"].get("license") == "MIT OR Apache-2.0", name
        for licence in LICENCES:
            assert read(crate, licence) == (ROOT / licence).read_text(), name


def test_each_vendored_script_has_its_copyright_line_which_the_notice_repeats(crates):
    scripts = list(ROOT.glob("src/features/web/page/vendor/*.js"))
    assert scripts
    for script in scripts:
        source = read(crates["grapevine-web"], f"page/vendor/{script.name}")
        banner = re.search(r"(?m)^// (\S+) \S+, (.*, Copyright .*)", source)
        assert banner, f"make {script.name} with vendor.js"
        assert f"{banner[1]}, {banner[2]}" in read(crates["grapevine-web"], "NOTICE")


def test_cargo_resolves_the_dependencies_that_the_guide_shows(tmp_path):
    (tmp_path / "grapevine").symlink_to(ROOT)
    run("cargo", "new", "--vcs=none", "project", cwd=tmp_path)
    manifest = tmp_path / "project/Cargo.toml"
    dependencies = code_block("docs/interfaces/embedding.md", "toml")
    manifest.write_text(manifest.read_text().replace("[dependencies]\n", dependencies))
    tree = run("cargo", "tree", "--depth=1", cwd=manifest.parent).stdout
    assert tree.count(f"({tmp_path}/grapevine") == 4


def test_a_consumer_outside_the_workspace_builds_and_runs(target):
    shutil.copy(ROOT / "Cargo.lock", ROOT / "tests/consumer")
    build("cargo", "run", "--manifest-path", "tests/consumer/Cargo.toml", "--target-dir", target)


def test_each_package_builds_without_the_repository(target):
    build(*PACKAGE, "--target-dir", target)


def test_cargo_install_builds_a_program_that_merges_an_offline_edit(start_node):
    path = "/v1/maps/vans/7"
    depot = start_node("depot")
    van = start_node("van", seed=depot.peer)
    depot.call("PUT", path, {"driver": "Ann", "oil": "low"})
    until("the van to have the record", lambda: van.send("GET", path).status == 200)

    van.stop()
    depot.call("PATCH", path, {"driver": "Bob"})
    depot.stop()
    van.start().call("PATCH", path, {"oil": "full"})
    depot.settings["seed"] = van.peer
    depot.start()

    merged = {"driver": "Bob", "oil": "full"}
    until("the merge", lambda: all(n.send("GET", path).json() == merged for n in (depot, van)))
