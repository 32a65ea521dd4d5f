"""Runs an honest user beside a hostile one, through nginx, with and without a layout.

    python3 -m benches.system.users

The hostile user runs all attacks at once, or those that you name. The benchmark fails if the honest
user gets an error or loses an edit. The goal for the 99th percentile is five times the quiet one.
The attack `disk` writes until a quota stops it; it does not fill your disk. Use a release build:
in a debug build, the encryption between the nodes takes seconds for a large value.
"""

import json
import multiprocessing
import sys
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import jwt
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from tests.system.support.nginx import CONFIGURATION, Nginx
from tests.system.support.nodes import Cluster, new_secret, retry

from ..common import (
    argument_parser,
    disk_directory,
    parse_with_parts,
    print_header,
    print_row,
    start_node,
)
from . import attacks
from .honest import HonestUser
from .user import User

NAMES = ["one", "two", "three"]
KEY = Ed25519PrivateKey.generate()
SETTINGS = {
    "jwt_issuer": "login",
    "jwt_audience": "app",
    "jwt_write": "users/{sub}/,teams/{teams}/,topics:chat-{teams}/",
    "trusted_proxy": "127.0.0.1",
    # A short run must be able to use up this space, and the quota below.
    "remember_deletions_mib": 256,
}
QUOTA = {"prefix": "teams/values/", "bytes": 32_000_000}


def sign(user, teams):
    claims = {"iss": "login", "aud": "app", "sub": user, "teams": teams, "exp": time.time() + 3_600}
    return jwt.encode(claims, KEY, "EdDSA", {"kid": "1"})


def start_cluster(stack, directory, program, has_layout):
    secret = new_secret(program, directory / "secret")
    key = jwt.get_algorithm_by_name("EdDSA").to_jwk(KEY.public_key(), as_dict=True)
    keys = directory / "keys.json"
    keys.write_text(json.dumps({"keys": [key | {"kid": "1", "alg": "EdDSA"}]}))
    cluster = stack.enter_context(Cluster(directory / "users", NAMES, secret))
    cluster.start(program, NAMES, 2 if has_layout else None)
    # A node with an issuer does not hand out the first access token.
    for node in cluster.nodes:
        node.stop()
        node.settings |= SETTINGS | {"jwt_keys": keys}
        cluster.start_node(node, program)
    cluster.converge()
    first = cluster.nodes[0]
    first.send("PUT", "/v1/admin/users/quota", QUOTA)
    if not has_layout:
        # While a leaf is off, the others retain all deletions.
        leaf = start_node(stack, program, directory, "leaf", join=first.invite_leaves())
        leaf.wait_until_ready()
        leaf.stop()
    return cluster.nodes


def listed(counts):
    return ", ".join(f"{name}: {count}" for name, count in counts.items()) or "none"


def measure(stack, options, has_layout):
    """Prints the results. Returns true if the honest user was not harmed."""
    directory = Path(stack.enter_context(disk_directory()))
    nodes = start_cluster(stack, directory, options.program, has_layout)
    addresses = [node.http for node in nodes]
    nginx = stack.enter_context(Nginx(directory / "nginx", addresses, options.nginx))

    def converge():
        path = "/v1/cluster/convergence?wait=10s&live=true"
        retry("equal data", lambda: nodes[0].call("GET", path))

    # In its own process, the attacker does not hold up the honest user's interpreter.
    processes = multiprocessing.get_context("fork")
    victims = processes.SimpleQueue()
    new_attacker = partial(attacks.Attacker, nginx, sign("eve", attacks.TEAMS), victims)
    new_attacker().prepare()
    converge()
    users = {name: HonestUser(nginx, sign("ann", ["shared"]), name) for name in ["quiet", "attack"]}
    users["quiet"].work(options.seconds / 3, victims)
    pipe, other_end = processes.Pipe()
    attacker = processes.Process(target=attacks.run, args=(new_attacker, options.parts, other_end))
    attacker.start()
    stack.callback(attacker.kill)
    users["attack"].work(options.seconds, victims)
    users["attack"].clean_up(User(nginx, "127.0.0.4", nodes[0].token), attacks.FILLED_MAP)
    pipe.send("stop")
    title = "with a layout" if has_layout else "without a layout"
    print_header(f"attack, {title}", "results")
    results = pipe.recv()
    for name, counts in results.items():
        print_row(name, listed(counts))
    converge()
    print_header("honest user", "requests", "errors", "lost edits", "median", "99th percentile")
    for name, user in users.items():
        user.verify(nodes)
        latencies = [f"{user.percentile_ms(percent):.1f} ms" for percent in [50, 99]]
        print_row(name, len(user.latencies_ms), listed(user.errors), listed(user.lost), *latencies)
    ratio = users["attack"].percentile_ms(99) / users["quiet"].percentile_ms(99)
    print(f"\nThe 99th percentile is {ratio:.1f} times the quiet one.")
    print(f"nginx took a node for dead {nginx.disabled_count()} times.", flush=True)
    return not (
        any(user.errors or user.lost for user in users.values())
        or any(attacks.BREACH in counts for counts in results.values())
        or nginx.disabled_count()
    )


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--seconds", type=float, default=30, help="of the attack on each cluster")
    parser.add_argument("--layout", choices=["without", "with"], help="default: both")
    parser.add_argument("--nginx", type=Path, default=CONFIGURATION, help="another configuration")
    options = parse_with_parts(parser, attacks.ATTACKS)
    passed = True
    for layout in [options.layout] if options.layout else ["without", "with"]:
        with ExitStack() as stack:
            passed &= measure(stack, options, layout == "with")
    sys.exit(0 if passed else "An attack has succeeded.")


if __name__ == "__main__":
    main()
