"""Starts a node without any network, gives it one, and then another one."""

import re

import pytest

from support.namespaces import private_network
from support.nodes import ENVIRONMENT, Node
from support.sandbox import shell, until
from support.tools import require, run

pytestmark = [pytest.mark.slow, pytest.mark.needs_root]

OFFICE_IP = "10.9.0.1"
INSECURE = ENVIRONMENT | {"GRAPEVINE_INSECURE": "true"}


@pytest.fixture
def laptop(program, tmp_path):
    """A node in a network namespace of its own."""
    require("ip", "iproute2")
    node = Node(program, tmp_path, "laptop", peer="0.0.0.0:7901", seed=f"{OFFICE_IP}:7901")
    with private_network():
        node.start(env=INSECURE)
    yield node
    node.kill()
    print(node.log.read_text())


@pytest.fixture
def office(program, tmp_path):
    """A node in another network namespace. The test runs there too."""
    require("ip", "iproute2")
    with private_network():
        shell(f"ip address add {OFFICE_IP}/32 dev lo")
        node = Node(program, tmp_path, "office", peer=f"{OFFICE_IP}:7901").start(env=INSECURE)
        yield node
        node.kill()
        print(node.log.read_text())


def run_on(node, *command):
    """Runs a command in the network namespace of a node, and returns its output."""
    environment = ENVIRONMENT | {"GRAPEVINE_NODE": node.http}
    return run("nsenter", "--target", node.process.pid, "--net", *command, env=environment).stdout


def connect(laptop, subnet):
    """Links the office, which gets address 1 of the subnet, to the laptop, which gets address 2."""
    shell(f"""ip link add office type veth peer name laptop netns {laptop.process.pid}
        ip address add {subnet}.1/24 dev office
        ip link set office up""")
    run_on(laptop, "ip", "address", "add", f"{subnet}.2/24", "dev", "laptop")
    run_on(laptop, "ip", "link", "set", "laptop", "up")
    run_on(laptop, "ip", "route", "add", "default", "via", f"{subnet}.1")


def gossip_messages(node):
    metrics = node.call("GET", "/metrics").body.decode()
    return int(re.search(r"(?m)^grapevine_gossip_received_messages\S* (\d+)", metrics)[1])


def wait_for_laptop(office, address, key):
    until("the laptop's write", lambda: office.send("GET", f"/v1/kv/{key}").body == b"offline")
    status = [office.program, "cluster", "status", "--json"]
    until(f"{address} in the member list", lambda: f'"{address}"' in run_on(office, *status))
    before = gossip_messages(office)
    until("gossip", lambda: gossip_messages(office) > before)


def test_a_laptop_writes_offline_and_syncs_from_each_new_network(program, laptop, office):
    run_on(laptop, program, "kv", "put", 0, "offline")
    for number in (1, 2):
        subnet = f"10.0.{number}"
        connect(laptop, subnet)
        wait_for_laptop(office, f"{subnet}.2:7901", key=number - 1)
        shell("ip link delete office")
        run_on(laptop, program, "kv", "put", number, "offline")
