"""Records a hub from `init --discover`, its open invitations, and the exports of its leaves.

`releases/test_fleet.py` reads the files.
"""

import json
from pathlib import Path

from support.homes import FREE_PORTS, Home
from support.nodes import retry
from support.recordings import Checks, pack

SEED = "--seed=127.0.0.1:7901"
# The hub does not listen here, so only discovery leads to it.
OLD_SEED = "--seed=127.0.0.1:7999"
SCOPE = ["--read=catalog/", "--write=shops/{name}/"]

# The flags of `cluster invite`, by the name of the node that joins. The text of an invitation ends
# with two optional fields, the scope and discovery. A short one has neither.
WITHOUT_DISCOVERY = {
    "short-hub": ["--hub", "short-hub", SEED],
    "short-leaf": ["--leaf", "short-leaf", SEED],
    "scoped-leaf": ["--leaf", "scoped-leaf", SEED, *SCOPE],
    "unnamed-leaf": ["--leaf", "--uses=50", "--seed=http://127.0.0.1:7801/"],
}
WITH_DISCOVERY = {
    "discovering-hub": ["--hub", "discovering-hub", OLD_SEED],
    "discovering-leaf": ["--leaf", "discovering-leaf", OLD_SEED],
    "discovering-scoped-leaf": ["--leaf", "discovering-scoped-leaf", OLD_SEED, *SCOPE],
}


def invite(office: Home, flags_by_name: dict[str, list[str]]) -> dict[str, str]:
    """Returns what `cluster invite` prints, by the name of the node."""
    return {
        name: office.run("cluster", "invite", *flags).strip()
        for name, flags in flags_by_name.items()
    }


def join(office: Home, leaf: Home, *flags: str) -> None:
    invitation = office.run("cluster", "invite", "--leaf", leaf.node.name, SEED, *flags)
    node = leaf.serve(join=invitation.strip(), **FREE_PORTS)
    retry("the leaf's data", lambda: node.call("GET", "/v1/kv/catalog%2Fbread"))
    leaf.run("kv", "put", f"shops/{node.name}/offer", "cake")
    leaf.run("counter", "incr", f"shops/{node.name}/sales", "2")
    path = f"/v1/counters/shops%2F{node.name}%2Fsales"
    retry("the leaf's writes", lambda: office.node.call("GET", path).json()["value"] == 2)


def export(leaf: Home, folder: Path) -> None:
    """Exports writes that no hub has."""
    prefix = f"shops/{leaf.node.name}/"
    leaf.run("kv", "put", f"{prefix}receipt", "two loaves")
    leaf.run("counter", "incr", f"{prefix}sales", "3")
    # A leaf that has not joined yet has no offer.
    leaf.node.send("DELETE", f"/v1/kv/shops%2F{leaf.node.name}%2Foffer")
    leaf.run("bundle", "export", "--output", folder / f"{leaf.node.name}.export")


def record_fleet(program: Path, scratch: Path, folder: Path) -> None:
    folder.mkdir()
    with (
        Home(program, scratch / "office") as office,
        Home(program, scratch / "shop") as shop,
        Home(program, scratch / "kiosk") as kiosk,
        Home(program, scratch / "ship") as ship,
    ):
        office.run("init", "--discover", "--name=office")
        office.serve().wait_until_ready()
        office.run("kv", "put", "catalog/bread", "250")
        office.run("kv", "put", "salaries/ann", "3100")
        invitations = invite(office, WITH_DISCOVERY)
        office.node.stop()

        # The flag is not saved, so the setup directory keeps discovery.
        hub = office.serve(discover="false")
        hub.wait_until_ready()
        invitations |= invite(office, WITHOUT_DISCOVERY)
        join(office, shop)
        join(office, kiosk, *SCOPE)
        # The ship has no network, so its export is also its request to join.
        invitation = office.run("cluster", "invite", "--leaf", "ship", SEED)
        checks = Checks()
        for path in "kv?prefix=", "counters", "tokens", "cluster/invitations":
            checks.record(hub, f"/v1/{path}")
        hub.stop()

        ship.serve(join=invitation.strip(), offline="true", **FREE_PORTS)
        for leaf in shop, kiosk, ship:
            export(leaf, folder)
    pack(office.setup, folder / "office/setup")
    pack(office.data, folder / "office/data")
    checks.save(folder)
    (folder / "invitations.json").write_text(f"{json.dumps(invitations, indent=2)}\n")
