"""The Python clients and the command line wait after a 429."""

import asyncio

import pytest

from grapevine import AsyncClient, Client
from support.nodes import ENVIRONMENT
from support.tools import run


@pytest.fixture
def node(start_node, secret):
    """Its `token` has just used up its rate."""
    node = start_node("one", cluster_secret_file=secret, user_requests_per_s=1, new_cluster="true")
    node.token = node.call("POST", "/v1/tokens/first").json()["token"]
    draft = {"role": "write", "collection": "counters", "prefix": "a*"}
    node.token = node.call("POST", "/v1/tokens", draft).json()["token"]
    assert any(node.send("GET", "/v1/counters/a").status == 429 for _ in range(1_000))
    return node


def test_requests_and_feeds_wait(node):
    with (
        Client(node.http, token=node.token) as client,
        client.watch("counters", prefix="a") as feed,
    ):
        assert client.counters.increment("a") == 1
        assert next(feed)["key"] == "a"


def test_asynchronous_requests_wait(node):
    async def count():
        async with AsyncClient(node.http, token=node.token) as client:
            return [await client.counters.increment("a") for _ in range(2)]

    assert asyncio.run(count()) == [1, 2]


def test_the_command_line_waits(program, node):
    environment = ENVIRONMENT | {"GRAPEVINE_TOKEN": node.token}
    for count in ["1", "2"]:
        result = run(program, "counter", "incr", "a", "--node", node.http, env=environment)
        assert result.stdout.strip() == count
