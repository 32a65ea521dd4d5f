"""The node whose /openapi.json the tests check."""

import pytest

from support.nodes import ENVIRONMENT
from support.tools import run


@pytest.fixture
def url(program, node):
    url = f"http://{node.http}"
    # Without a voter, the node cannot verify a fencing token, and responds with 503.
    run(program, "cluster", "voters", "set", node.name, "--node", url, env=ENVIRONMENT)
    yield url
    assert node.process.poll() is None, "the node has stopped"
