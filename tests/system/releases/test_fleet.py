"""The setup directories, the open invitations and the exports of every release still work.

`recording/fleet.py` has made the folder `fleet`, which releases have since 0.7.0.
"""

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from support.homes import FREE_PORTS, Home
from support.nodes import Node, eventually
from support.recordings import label, read_recording, recorded, run_checks, unpack

# A node that finds no hub tries to join for ever.
pytestmark = [pytest.mark.needs_root, pytest.mark.timeout(120, func_only=True)]

every_fleet = pytest.mark.parametrize("folder", recorded("fleet"), ids=label)
INVITATIONS = [
    pytest.param(folder, name, text, id=f"{label(folder)}/{name}")
    for folder in recorded("fleet")
    for name, text in json.loads((folder / "invitations.json").read_text()).items()
]
# Releases have a leaf with a scope since 0.6.0.
LEAVES = [
    pytest.param(setup.parents[1], setup.parent.name, id=label(setup.parent))
    for setup in recorded("replicated/*/setup")
]


@pytest.fixture
def office(folder: Path, new_home: Callable[[str], Home]) -> Home:
    """The recorded hub, which a plain `grapevine serve` has started."""
    office = new_home("office")
    unpack(folder / "office/setup", office.setup)
    unpack(folder / "office/data", office.data)
    # It serves at once. `/readyz` would first wait 10 s for the leaves, which do not run.
    office.serve()
    return office


def value(node: Node, key: str) -> str | int:
    """Returns the value of a key, or else the status of the response."""
    response = node.send("GET", f"/v1/kv/{key.replace('/', '%2F')}")
    return response.body.decode() if response.status == 200 else response.status


def sales(node: Node, shop: str) -> int:
    return node.call("GET", f"/v1/counters/shops%2F{shop}%2Fsales").json()["value"]


@every_fleet
def test_a_hub_starts_from_its_setup_directory(folder: Path, office: Home) -> None:
    assert (office.node.http, office.node.peer.split(":")[1]) == ("127.0.0.1:7801", "7901")
    # A command finds the address and the token in the setup directory.
    assert office.run("kv", "get", "salaries/ann").strip() == "3100"
    assert value(office.node.with_token(None), "salaries/ann") == 401
    run_checks(office.node, read_recording(folder)["checks"])


@pytest.mark.parametrize(("folder", "name", "invitation"), INVITATIONS)
def test_an_open_invitation_joins(
    office: Home, new_home: Callable[[str], Home], name: str, invitation: str
) -> None:
    """The name says what the invitation has. With discovery, its seed leads nowhere, so the join
    also shows that the setup directory has turned on the discovery of the hub."""
    kind = name.split("-")[-1]
    has_scope = "scoped" in name
    home = new_home("new")
    own_name = {"name": name} if "unnamed" in name else {}
    node = home.serve(join=invitation, **FREE_PORTS, **own_name)

    eventually(lambda: value(node, "catalog/bread"), "250")
    eventually(lambda: value(node, "salaries/ann"), 403 if has_scope else "3100")
    home.run("kv", "put", f"shops/{name}/receipt", "one cake")
    eventually(lambda: value(office.node, f"shops/{name}/receipt"), "one cake")
    office.run("kv", "put", "catalog/cake", "400")
    eventually(lambda: value(node, "catalog/cake"), "400")

    assert (home.setup / "cluster_secret").exists() == (kind == "hub")
    settings = (home.setup / "settings.toml").read_text()
    assert ("discover = true" in settings) == ("discovering" in name)
    invitations = office.node.call("GET", "/v1/cluster/invitations").json()["items"]
    [used] = (item for item in invitations if name in [node["name"] for node in item["joined"]])
    assert (used["kind"], used["state"]) == (kind, "open" if own_name else "used")


@every_fleet
@pytest.mark.parametrize("leaf", ["shop", "kiosk"])
def test_the_export_of_a_leaf_brings_the_writes_that_its_hub_lacks(
    folder: Path, office: Home, leaf: str
) -> None:
    """The kiosk has a scope."""

    def read() -> tuple[str | int, str | int, int]:
        receipt, offer = (value(office.node, f"shops/{leaf}/{key}") for key in ("receipt", "offer"))
        return receipt, offer, sales(office.node, leaf)

    assert read() == (404, "cake", 2)
    office.run("bundle", "import", folder / f"{leaf}.export")
    assert read() == ("two loaves", 404, 5)


@every_fleet
def test_the_export_of_a_leaf_without_a_network_joins_and_brings_its_writes(
    folder: Path, office: Home
) -> None:
    def members() -> set[str]:
        return {member["name"] for member in office.node.status()["members"]}

    assert "ship" not in members()
    office.run("bundle", "import", folder / "ship.export")
    assert value(office.node, "shops/ship/receipt") == "two loaves"
    assert sales(office.node, "ship") == 3
    eventually(members, {"office", "shop", "kiosk", "ship"})


@pytest.mark.parametrize(("folder", "name"), LEAVES)
def test_a_leaf_starts_from_its_setup_directory(
    folder: Path, new_home: Callable[[str], Home], name: str
) -> None:
    """`tests/contract/releases.rs` connects these leaves to their hub, with other settings."""
    leaf = new_home(name)
    unpack(folder / name, leaf.data)
    leaf.setup.parent.mkdir()
    (leaf.data / "setup").rename(leaf.setup)
    node = leaf.serve()
    assert node.http.startswith("127.0.0.2:")
    assert leaf.run("kv", "get", "logged").strip() == "value of logged"
    assert value(node.with_token(None), "logged") == 401
