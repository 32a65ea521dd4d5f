"""redis-cli against a node."""

import re
import subprocess

import pytest

from support.sandbox import until
from support.tools import require, run


@pytest.fixture
def redis_cli(dev):
    return [require("redis-cli", "redis-tools"), "-u", dev.redis_urls[0]]


@pytest.fixture
def cli(redis_cli):
    """A function that runs redis-cli, and returns its output."""
    return lambda *arguments, **options: run(*redis_cli, *arguments, **options).stdout.rstrip("\n")


def test_a_value_can_be_written_read_and_found(cli):
    assert cli("set", "cli", "two words") == "OK"
    assert cli("-3", "get", "cli") == "two words"
    assert cli("--scan", "--pattern", "cl?") == "cli"


def test_commands_and_transactions_can_come_from_standard_input(cli):
    cli("set", "cli", "two words")
    assert cli(input="get cli\nquit\n") == "two words"
    assert cli(input="multi\nget cli\nexec\n") == "OK\nQUEUED\ntwo words"


def test_each_command_of_the_tour_gets_its_reply(cli, tour):
    for command, pattern in tour:
        reply = " ".join(cli(*command.split()).split())
        assert re.fullmatch(pattern, reply), command


def test_stat_shows_the_keys_and_the_memory(cli, redis_cli):
    cli("set", "cli", "two words")
    command = ["timeout", "30", "stdbuf", "-oL", *redis_cli, "--stat"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        # Two lines of headings come before the numbers.
        lines = [process.stdout.readline() for _ in range(3)]
        process.terminate()
    keys, memory, *_ = lines[2].split()
    assert keys == cli("dbsize") == "1"
    assert memory.endswith(("M", "G"))


def test_a_refused_command_is_logged_once(cli, dev):
    def count(command):
        return len(re.findall(f"a Redis command was refused.*{command}", dev.log.read_text()))

    cli(input="fcall f 0\nfcall f 0\nzcard a\nZCARD a\n")
    until("the log message", lambda: count("zcard"))
    assert count("fcall") == 1
    assert count("zcard") == 1
