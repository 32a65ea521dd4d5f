"""Checks the builds without features, and runs the smallest program beside a full one.

tests/cluster/membership/features.rs has the details, with features that are turned off at run time.
"""

import os

import pytest

from support.nodes import ENVIRONMENT, Cluster, retry
from support.sandbox import until
from support.tools import BUILD_TIMEOUT_S, TARGET, run

pytestmark = [pytest.mark.slow, pytest.mark.timeout(BUILD_TIMEOUT_S)]

FEATURES = ["contacts", "carddav", "redis", "lease", "web"]


@pytest.fixture
def slim_program():
    """A build without any optional feature."""
    # It must not replace the program of the other tests, so it gets its own target directory.
    # Cargo 1.91 and later share the dependencies through the build directory.
    target = TARGET / "slim"
    directories = {"CARGO_TARGET_DIR": str(target), "CARGO_BUILD_BUILD_DIR": str(TARGET)}
    flags = ["--locked", "--no-default-features", "--features=cli"]
    run("cargo", "build", *flags, env=os.environ | directories)
    return target / "debug/grapevine"


@pytest.mark.parametrize("with_cli", [False, True], ids=["library", "program"])
@pytest.mark.parametrize("feature", ["", *FEATURES], ids=["none", *FEATURES])
def test_clippy_accepts_a_feature_alone(feature, with_cli):
    features = f"cli,{feature}" if with_cli else feature
    flags = ["--locked", "--no-default-features", f"--features={features}"]
    run("cargo", "clippy", *flags, "--", "-D", "warnings")


def test_a_slim_node_stores_the_data_of_features_that_it_lacks(
    program, slim_program, secret, tmp_path
):
    with Cluster(tmp_path / "mixed", ["slim", "full"], secret) as cluster:
        slim, full = cluster.nodes
        cluster.start_node(slim, slim_program)
        cluster.start_node(full, program)
        cluster.converge()
        missing = {
            member["name"]: member["missing_features"] for member in full.status()["members"]
        }
        assert missing == {"full": [], "slim": FEATURES}
        for path in ["/v1/contacts", "/dav/contacts/", "/v1/leases", "/"]:
            assert slim.send("GET", path).status == 503, path

        assert full.send("PUT", "/v1/cluster/voters", {"voters": ["slim"]}).status == 409
        retry("the voter", lambda: full.call("PUT", "/v1/cluster/voters", {"voters": ["full"]}), 60)
        full.call("POST", "/v1/leases/job/acquire", {"holder": "worker"})

        full.call("PUT", "/v1/contacts/ada", {"name": "Ada Lovelace"})
        slim.call("PUT", "/v1/kv/greeting", "hello")
        cluster.converge()
        assert full.call("GET", "/v1/kv/greeting").body == b"hello"
        full.stop()
        slim.stop()
        run(slim_program, "verify", "--data", slim.data, env=ENVIRONMENT)

        cluster.start_node(slim, program)
        until(
            "the full program to find the contact in the slim node's directory",
            lambda: slim.call("GET", "/v1/contacts?q=love").json()["items"],
        )
