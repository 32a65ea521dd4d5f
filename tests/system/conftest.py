"""The fixtures that all system tests share.

$GRAPEVINE names the program under test. Without it, the tests make a debug build.
"""

import functools
import os
import shutil
from pathlib import Path

import pytest

from support.nodes import ENVIRONMENT, Cluster, Node, new_secret
from support.postgres import create_database, run_postgres
from support.tools import OWN_HOST, TARGET, run, skip


def pytest_runtest_setup(item):
    if item.get_closest_marker("needs_root") and not can_create_namespaces():
        skip("this test needs root and Linux namespaces")


@functools.cache
def can_create_namespaces():
    if os.geteuid() != 0 or not shutil.which("unshare"):
        return False
    namespaces = ["--net", "--mount", "--pid", "--fork", "--mount-proc"]
    return run("unshare", *namespaces, "true", check=False).returncode == 0


@pytest.fixture(scope="session")
def program():
    """The absolute path of `grapevine`."""
    if path := os.environ.get("GRAPEVINE"):
        return Path(path).resolve()
    run("cargo", "build", "--locked", "--bin", "grapevine")
    return TARGET / "debug/grapevine"


@pytest.fixture
def secret(program, tmp_path):
    """The path of a new cluster secret."""
    return new_secret(program, tmp_path / "secret")


@pytest.fixture
def start_node(program, tmp_path):
    """A function that starts a `Node` with a name and settings, and waits until it is ready."""
    nodes = []

    def start(name, **settings):
        node = Node(program, tmp_path, name, **settings)
        nodes.append(node)
        node.start(env=ENVIRONMENT).wait_until_ready()
        return node

    yield start
    for node in nodes:
        node.kill()
        # pytest shows this only if the test failed.
        print(f"--- {node.name}\n{node.log.read_text()[-3000:]}")


@pytest.fixture
def start_first(start_node):
    """Like `start_node`, for a node that founds a cluster, and so does not wait for one to call."""

    def start(name, **settings):
        node = start_node(name, new_cluster="true", **settings)
        del node.settings["new_cluster"]
        return node

    return start


@pytest.fixture
def mount_disk(tmp_path):
    """A function that mounts a disk of so many MiB, and returns its path. It needs root."""
    disk = tmp_path / "disk"

    def mount(size_mib):
        disk.mkdir()
        run("mount", "-t", "tmpfs", "-o", f"size={size_mib}m", "tmpfs", disk)
        return disk

    yield mount
    run("umount", "--lazy", disk, check=False)


@pytest.fixture
def node(start_first):
    """A single node that needs no access token."""
    return start_first("one")


@pytest.fixture
def cluster(program, secret, tmp_path):
    """A running `Cluster` of three voters, with an admin token."""
    names = ["one", "two", "three"]
    with Cluster(tmp_path / "cluster", names, secret, OWN_HOST) as cluster:
        cluster.start(program, names)
        yield cluster
        cluster.print_logs()


@pytest.fixture
def start_hub(start_first, secret):
    """A function that starts the first hub. It has a secret and a token, and keeps its ports."""

    def start(**settings):
        ports = {"http": f"{OWN_HOST}:0", "peer": f"{OWN_HOST}:0"}
        hub = start_first("hub", cluster_secret_file=secret, **ports | settings)
        hub.settings |= {"http": hub.http, "peer": hub.peer}
        hub.token = hub.call("POST", "/v1/tokens/first").json()["token"]
        return hub

    return start


@pytest.fixture
def hub(start_hub):
    return start_hub()


@pytest.fixture
def start_shop(start_node):
    """A function that invites the leaf `shop` and starts it. The leaf uses the token of the hub."""

    def start(hub, **settings):
        shop = start_node("shop", join=hub.invite_leaves(), **settings)
        shop.token = hub.token
        return shop

    return start


@pytest.fixture(scope="session")
def postgres_server():
    with run_postgres() as server:
        yield server


@pytest.fixture
def postgres(postgres_server):
    """The connection string of a new, empty PostgreSQL database."""
    return create_database(postgres_server)
