"""Command lines, processes and tables that several benchmarks share."""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from contextlib import closing
from pathlib import Path

from tests.system.support.nodes import ENVIRONMENT, Node, retry

RELEASE_PROGRAM = "target/production/grapevine"
WRK_SCRIPTS = Path(__file__).with_name("wrk")
TOKEN_HEADER = "Grapevine-Token"
SESSION_WRITES = 200
VCARD = {"Content-Type": "text/vcard"}
REPORT_HEADERS = {"Content-Type": "application/xml", "Depth": "1"}


def argument_parser(description, program=RELEASE_PROGRAM):
    """Returns a parser with the option `--program`, unless its default `program` is None."""
    module = sys.modules["__main__"].__spec__.name.removesuffix(".__main__")
    parser = argparse.ArgumentParser(
        prog=f"python3 -m {module}",
        description=description,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    if program:
        parser.add_argument("--program", default=program, help=f"default: {program}")
    return parser


def parse_with_parts(parser, parts):
    """Parses a command line that names some of `parts`. The default is all of them."""
    parser.add_argument("parts", nargs="*", default=list(parts), help=", ".join(parts))
    options = parser.parse_args()
    if unknown := set(options.parts) - set(parts):
        parser.error(f"unknown parts: {', '.join(unknown)}")
    return options


def integer_list(text):
    return [int(number) for number in text.split(",")]


def disk_directory():
    """Returns a temporary directory on a disk. /tmp is often in memory."""
    return tempfile.TemporaryDirectory(dir=os.environ.get("TMPDIR", "/var/tmp"))


def print_row(*cells, file=None):
    """Prints a row of a Markdown table."""
    print("|", " | ".join(map(str, cells)), "|", file=file, flush=True)


def print_header(*titles):
    print()
    print_row(*titles)
    print("|---" * len(titles) + "|", flush=True)


def spawn(cleanup, command, **options):
    """Starts a process without output. The `ExitStack` `cleanup` kills it."""
    process = subprocess.Popen(
        list(map(str, command)), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, **options
    )
    cleanup.callback(process.wait)
    cleanup.callback(process.kill)
    return process


def start_node(cleanup, *arguments, **settings):
    """Starts a node that keeps its peer port on a restart. The `ExitStack` `cleanup` kills it."""
    node = Node(*arguments, **settings)
    cleanup.callback(node.kill)
    node.start(env=ENVIRONMENT)
    node.settings["peer"] = node.peer
    return node


def wait_for_members(node, count):
    retry("a complete cluster", lambda: len(node.alive()) == count)


def wait_for_convergence(node):
    retry("equal data", lambda: node.call("GET", "/v1/cluster/convergence?wait=10s"))


def converge(node, member_count):
    wait_for_members(node, member_count)
    wait_for_convergence(node)


def put_values(node, keys, text):
    """Writes `text` to all `keys` in one batch, and returns the response."""
    writes = [{"collection": "kv", "op": "put", "key": key, "text": text} for key in keys]
    return node.call("POST", "/v1/batch", {"writes": writes})


def session_tokens(node):
    """Writes in one session, and returns the tokens of its second half.

    A token grows with each write until the node shortens it, so the result has all usual lengths.
    """
    tokens = []
    with closing(node.connect()) as connection:
        for number in range(2 * SESSION_WRITES):
            headers = {TOKEN_HEADER: tokens[-1]} if tokens else {}
            response = connection.call("PUT", f"/v1/kv/session:{number}", "v", headers)
            tokens.append(response.headers[TOKEN_HEADER])
    return tokens[SESSION_WRITES:]


def wrk_environment(keys, tokens):
    """Returns the environment variables for the scripts in `WRK_SCRIPTS`."""
    return os.environ | {
        "KEYS": str(keys),
        "TOKENS": " ".join(tokens),
        "LUA_PATH": f"{WRK_SCRIPTS}/?.lua;;",
    }


def write_rate(program, addresses, connections, seconds, *flags):
    """Returns the number of values that `grapevine stress` writes in a second."""
    command = [program, "stress", "--mix=kv", "--json", *flags]
    command += [f"--connections={connections}", f"--duration={seconds}s"]
    command += [f"--node=http://{address}" for address in addresses]
    return json.loads(subprocess.run(command, check=True, capture_output=True).stdout)["per_second"]
