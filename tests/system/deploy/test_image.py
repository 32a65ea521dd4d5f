"""Builds deploy/docker/Dockerfile without a container engine or a registry, and runs the image.

debootstrap makes stand-ins for the two base images, and the build uses this machine's Rust
toolchain. The images and the cache of the build stay in target/image.

$IMAGE_PROGRAM      If it is set, this program replaces the result of `cargo build`, which is not
                    run. All other steps of the Dockerfile run as usual.
$IMAGE_PROGRAM_OUT  If it is set, the test copies the program from the image to this path.
"""

import os
import shutil
from pathlib import Path

import pytest

from support.tools import BUILD_TIMEOUT_S, TARGET, require, run

pytestmark = [pytest.mark.slow, pytest.mark.needs_root, pytest.mark.timeout(BUILD_TIMEOUT_S)]

CACHE = TARGET / "image"
SUITE = "bookworm"
DEBIAN_IMAGE = f"docker.io/library/debian:{SUITE}-slim"
RUST_IMAGE = f"docker.io/library/rust:1-slim-{SUITE}"
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
# The image has no Python. A chroot shares the network with this machine, so the node takes free
# ports on loopback.
SMOKE_TEST = r"""
exec 3< <(exec grapevine serve --name one --http 127.0.0.1:0 --peer 127.0.0.1:0)
node=$!
trap "kill $node" EXIT
address=$(head -1 <&3 | grep -oP '"http":"\K[^"]+')
grapevine kv put greeting hello --node "$address"
test "$(grapevine kv get greeting --node "$address")" = hello
GRAPEVINE_HTTP=$address grapevine health
test "$(stat -c %U /data/data.redb)" = grapevine
trap - EXIT
kill "$node"
wait "$node"
"""
CARGO_WITHOUT_BUILD = """#!/bin/sh
[ "$1" = build ] || exec /opt/rust/bin/cargo "$@"
install -D /opt/prebuilt/grapevine target/release/grapevine
"""


def buildah(*arguments):
    """Uses a storage of its own, so that no other build takes the stand-ins for the real images."""
    storage = ["--root", CACHE / "storage", "--runroot", CACHE / "run", "--storage-driver", "vfs"]
    environment = os.environ | {"TMPDIR": str(CACHE / "tmp")}
    return run("buildah", *storage, *arguments, env=environment, umask=0o022).stdout.strip()


def run_in(container, *command):
    """Runs a command as the user of the image, with its environment."""
    buildah("run", "--isolation", "chroot", container, "--", *command)


@pytest.fixture(scope="module")
def storage():
    """Removes the containers and the unnamed images after the tests."""
    require("buildah", "buildah")
    (CACHE / "tmp").mkdir(parents=True, exist_ok=True)
    yield
    buildah("rm", "--all")
    buildah("rmi", "--prune")


@pytest.fixture(scope="module")
def base_images(storage):
    if RUST_IMAGE in buildah("images", "--format", "{{.Name}}:{{.Tag}}").split():
        return
    debootstrap = require("debootstrap", "debootstrap")
    base = buildah("from", "scratch")
    root = Path(buildah("mount", base))
    run(debootstrap, "--variant=minbase", SUITE, root, umask=0o022)
    for package in root.glob("var/cache/apt/archives/*.deb"):
        package.unlink()
    buildah("config", "--env", f"PATH={PATH}", base)
    buildah("commit", base, DEBIAN_IMAGE)

    # The real image has only these packages, so a crate that needs more fails here too.
    packages = ["ca-certificates", "gcc", "libc6-dev"]
    run_in(base, "apt-get", "install", "-qq", "--no-install-recommends", *packages)
    # Cargo may have to pass a proxy that only this machine trusts.
    shutil.copy("/etc/ssl/certs/ca-certificates.crt", root / "etc/ssl/certs")
    path = f"/opt/prebuilt:/opt/rust/bin:{PATH}"
    buildah("config", f"--env=PATH={path}", "--env=CARGO_HOME=/usr/local/cargo", base)
    buildah("commit", "--rm", base, RUST_IMAGE)


@pytest.fixture(scope="module")
def container(base_images, tmp_path_factory):
    """A container of a new build of the image."""
    toolchain = run("rustc", "--print", "sysroot").stdout.strip()
    # Only Docker's format keeps the health check.
    options = ["--isolation=chroot", "--pull-never", "--format=docker"]
    options += [f"--volume={toolchain}:/opt/rust:ro", "--file=deploy/docker/Dockerfile"]
    if program := os.environ.get("IMAGE_PROGRAM"):
        prebuilt = tmp_path_factory.mktemp("prebuilt")
        shutil.copy(program, prebuilt / "grapevine")
        (prebuilt / "cargo").write_text(CARGO_WITHOUT_BUILD)
        (prebuilt / "cargo").chmod(0o755)
        options.append(f"--volume={prebuilt}:/opt/prebuilt:ro")
    buildah("build", *options, "--tag=grapevine", ".")
    container = buildah("from", "--pull-never", "grapevine")
    if destination := os.environ.get("IMAGE_PROGRAM_OUT"):
        shutil.copy(Path(buildah("mount", container), "usr/local/bin/grapevine"), destination)
    return container


def test_the_program_in_the_image_writes_reads_is_healthy_and_stops_cleanly(container):
    run_in(container, "timeout", 120, "bash", "-euxc", SMOKE_TEST)


@pytest.mark.parametrize(
    ("name", "pattern"),
    [
        ("LICENSE-APACHE", "Apache License"),
        ("LICENSE-MIT", "The Grapevine developers"),
        ("THIRD-PARTY-NOTICES", "^tokio "),
        ("THIRD-PARTY-NOTICES", "^preact "),
    ],
)
def test_the_image_contains_the_licences(container, name, pattern):
    run_in(container, "grep", pattern, f"/usr/share/doc/grapevine/{name}")
