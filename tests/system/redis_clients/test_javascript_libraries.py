"""The JavaScript libraries of docs/interfaces/redis.md. The scripts here have the assertions."""

from pathlib import Path

import pytest

from support.tools import run


@pytest.fixture
def run_script(javascript_env, dev):
    def run_script(name, *arguments):
        script = Path(__file__).with_name(name)
        run("node", script, *arguments, *dev.redis_urls, env=javascript_env, timeout=180)

    return run_script


def test_each_command_works_with_ioredis(run_script):
    run_script("ioredis_commands.cjs")


def test_two_nodes_share_express_sessions(run_script):
    run_script("libraries.cjs", "sessions")


def test_socket_io_reaches_the_clients_of_a_server_on_another_node(run_script):
    run_script("libraries.cjs", "sockets")
