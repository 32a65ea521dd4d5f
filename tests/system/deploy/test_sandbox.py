"""Traces a real node, and checks that the sandbox of the systemd unit allows all that it does."""

import os
import re
import signal

import pytest

from support.nodes import ENVIRONMENT, Node
from support.tools import ROOT, require, run

UNIT = (ROOT / "deploy/systemd/grapevine.service").read_text()


@pytest.fixture(scope="module")
def trace(program, tmp_path_factory):
    """The output of `strace` for a node that starts, serves some requests, and stops."""
    directory = tmp_path_factory.mktemp("trace")
    wrapper, output = directory / "traced", directory / "trace"
    strace = require("strace", "strace")
    wrapper.write_text(f'#!/bin/sh\nexec {strace} -f -o "{output}" "{program}" "$@"\n')
    wrapper.chmod(0o755)
    node = Node(wrapper, directory, "one").start(env=ENVIRONMENT, start_new_session=True)
    try:
        node.wait_until_ready()
        node.call("PUT", "/v1/kv/greeting", "hello")
        node.call("GET", "/metrics")
        run(program, "backup", "--node", f"http://{node.http}", "-o", directory / "backup")
    finally:
        # strace ignores this signal, and ends with the node.
        os.killpg(node.process.pid, signal.SIGTERM)
        node.process.wait(node.timeout_s)
    return output.read_text()


def expand(names):
    """Returns the system calls in a list of calls and of groups such as `@resources`."""
    calls = set()
    for name in names:
        if name.startswith("@"):
            listing = run(require("systemd-analyze", "systemd"), "syscall-filter", name).stdout
            calls |= expand(re.findall(r"^ +([@\w-]+)$", listing, re.MULTILINE))
        else:
            calls.add(name)
    return calls


def test_the_unit_allows_each_system_call_of_a_node(trace):
    allowed = set()
    for forbids, names in re.findall(r"^SystemCallFilter=(~?)(.*)$", UNIT, re.MULTILINE):
        calls = expand(names.split())
        allowed = allowed - calls if forbids else allowed | calls
    used = set(re.findall(r"^\d+ +(\w+)\(", trace, re.MULTILINE))
    assert "fdatasync" in used
    assert not used - allowed


def test_the_unit_hides_no_file_that_a_node_reads_in_proc(trace):
    system_files = set(re.findall(r'"/proc/(?!self/|thread-self/|\d)([^"]+)"', trace))
    assert not (system_files and re.search("^ProcSubset=pid", UNIT, re.MULTILINE))
