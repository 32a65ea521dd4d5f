"""Records the directories of a replicated and a sharded cluster, and what their clients keep.

`tests/contract/releases.rs` and `tests/cli/dump.rs` read the files, and so do `releases.test.js`
and `upgrade.test.js` of the JavaScript client.
"""

import json
import subprocess
from pathlib import Path

from recording.data import TEXT, bearer, record_import, record_users, write_all
from support.nodes import BOOK, ENVIRONMENT, Cluster, Node, retry, sync_report
from support.recordings import Checks, pack

ROOT = Path(__file__).resolve().parents[3]
# The files name the addresses of members. No test listens on this host.
HOST = "127.0.0.2"


def record_leaves(home: Node, checks: Checks) -> list[Node]:
    """Lets three leaves join, and locks the first out. Returns the others. The last has a scope."""
    scope = {"read": ["logged*"], "write": ["{name}/"]}
    leaves = []
    for name, status, draft in ("stolen", 401, {}), ("shop", 200, {}), ("kiosk", 200, scope):
        settings = {"http": f"{HOST}:0", "peer": f"{HOST}:0", "join": home.invite_leaves(**draft)}
        leaf = Node(home.program, home.data.parent, name, **settings)
        leaves.append(leaf)
        try:
            leaf.start(env=ENVIRONMENT).wait_until_ready()
            grant = home.call("POST", "/v1/tokens", {"role": "write", "leaf": name}).json()
            leaf.token = grant["token"]
            retry("the leaf's data", lambda leaf=leaf: leaf.call("GET", "/v1/kv/logged"))
            if draft:
                record_added_prefix(home, leaf, checks)
        finally:
            leaf.kill()
        checks.expect("GET", "/v1/kv/logged", "", bearer(grant), status=status)
        if draft:
            checks.expect("GET", "/v1/kv/flushed", "", bearer(grant), status=403)
    home.call("DELETE", "/v1/cluster/members/stolen?revoke=true")
    return leaves[1:]


def record_absent_leaf(cluster: Cluster, program: Path, checks: Checks) -> None:
    """Lets a leaf join, and waits until the hubs have evicted it. Their short timer stays set."""
    home = cluster.nodes[0]
    for node in cluster.nodes:
        node.stop()
        node.settings["max_offline_s"] = 10
        cluster.start_node(node, program)
    settings = {"http": f"{HOST}:0", "peer": f"{HOST}:0", "join": home.invite_leaves()}
    leaf = Node(program, home.data.parent, "clinic", **settings)
    try:
        leaf.start(env=ENVIRONMENT).wait_until_ready()
    finally:
        leaf.kill()
    absent = '"absence":{'
    retry("the eviction", lambda: absent in home.call("GET", "/v1/cluster").body.decode())
    checks.expect("GET", "/v1/cluster", contains=['"name":"clinic"', absent], needs_directory=True)


def record_added_prefix(home: Node, leaf: Node, checks: Checks) -> None:
    """Gives a running leaf with a scope one more write prefix, and writes under it."""
    home.call("POST", "/v1/cluster/scopes", {"leaf": leaf.name, "write": ["points/{name}/"]})
    grant = home.call("POST", "/v1/tokens", {"role": "write", "leaf": leaf.name}).json()
    path = f"/v1/kv/points%2F{leaf.name}%2Fann"
    retry("the new prefix", lambda: leaf.call("PUT", path, "ten", TEXT | bearer(grant)))
    retry("the leaf's write", lambda: home.call("GET", path))
    checks.expect("GET", path, "", bearer(grant), contains=["ten"])


def record_unsent_write(leaf: Node) -> None:
    """Writes on a leaf while no hub runs."""
    try:
        leaf.start(env=ENVIRONMENT).wait_until_ready()
        leaf.call("PUT", f"/v1/kv/{leaf.name}%2Funsent", "sale", TEXT)
    finally:
        leaf.kill()


def record_backup(home: Node, checks: Checks) -> bytes:
    """Returns a backup, which the node remembers as its last one."""
    retry("all data", lambda: not home.call("GET", "/v1/backup/status").json()["problem"])
    backup = home.call("GET", "/v1/backup").body
    home.call("POST", "/v1/backup/confirm")
    lines = home.call("GET", "/metrics").body.decode().splitlines()
    (metric,) = (line for line in lines if line.startswith("grapevine_backup_timestamp_seconds"))
    checks.expect("GET", "/metrics", contains=[metric.removesuffix(".0")], needs_directory=True)
    return backup


def record_clients(home: Node, later: Checks) -> None:
    """Saves what clients keep, and then makes the writes that they have not seen."""
    _, position = home.changes()
    sync_token = home.call("REPORT", BOOK, sync_report("")).sync_token()
    written = home.call("PUT", "/v1/contacts/unseen", {"name": "Unseen"})
    session = {"Grapevine-Token": written.headers["Grapevine-Token"]}
    later.expect("GET", "/v1/contacts/unseen", "", session, json={"name": "Unseen"})
    news = {"contains": ["unseen"], "lacks": ["flushed"]}
    later.expect("GET", f"/v1/changes?since={position}", **news)
    later.expect("REPORT", BOOK, sync_report(sync_token), status=207, **news)


def record_offline_edits(home: Node, later: Checks) -> str:
    """Returns the database of a JavaScript client with edits that wait."""
    script = ROOT / "clients/javascript/tests/record_copy.js"
    command = ["node", script, f"http://{home.http}", home.token]
    copy = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout
    request = json.loads(copy)["request"]
    results = [{"id": edit["id"], "status": "applied"} for edit in request["edits"]]
    later.expect("POST", "/v1/merge", request, json={"results": results})
    later.expect("GET", "/v1/contacts/logged", json={"nickname": "offline", "title": "Captain"})
    later.expect("GET", "/v1/kv/logged", contains=["offline"])
    later.expect("GET", "/v1/counters/logged", json={"value": 50})
    later.expect("GET", "/v1/maps/logged", json={"visits": 6, "offline": True})
    later.expect("GET", "/v1/sets/logged/members/b", status=404)
    return copy


def record_unsent_work(program: Path) -> str:
    """Returns the rows of a JavaScript client with refused edits, a photo and a draft."""
    command = ["node", ROOT / "clients/javascript/tests/record_work.js"]
    environment = ENVIRONMENT | {"GRAPEVINE": str(program)}
    return subprocess.check_output(command, env=environment, text=True)


def record_hint(home: Node, later: Checks) -> None:
    """Writes a key of a partition whose only replica is down."""
    for number in range(100):
        path = f"/v1/kv/hinted-{number}"
        if home.send("PUT", path, "hint", TEXT | {"Grapevine-Write-Concern": "any"}).status == 202:
            later.expect("GET", path, contains=["hint"])
            return
    raise AssertionError("no write became a hint")


def record_cluster(cluster: Cluster, program: Path, folder: Path, is_sharded: bool) -> None:
    home, ship = cluster.nodes
    checks = Checks()
    later = Checks()
    cluster.start(program, ["home"], 1 if is_sharded else None)
    # A clean stop moves the first half to data.redb. The second half stays in the write-ahead log.
    paths = write_all(cluster, "flushed", later)
    users = record_users(cluster, checks, later)
    if not is_sharded:
        record_absent_leaf(cluster, program, checks)
    for node in cluster.nodes:
        node.stop()
        node.settings["max_offline_s"] = None
        cluster.start_node(node, program)
    cluster.converge()
    paths += write_all(cluster, "logged", later)
    for user in users:
        home.call("POST", f"/v1/tokens/{user['id']}/confirm")
    home.call("POST", "/v1/cluster/invitations", {"kind": "hub", "name": "depot"})
    later += record_import(home)
    record_clients(home, later)
    cluster.converge()
    leaves = [] if is_sharded else record_leaves(home, checks)
    contacts = home.call("GET", "/v1/contacts").json()["items"]
    paths += [f"/v1/contacts/{contact['id']}/card" for contact in contacts if contact["photo"]]
    paths += [
        f"/v1/{path}" for path in ("contacts", "contacts?q=nguyen", "contacts/summary", "trash")
    ]
    paths += ["/v1/counters", "/v1/cluster/invitations"]
    for path in [*paths, "/v1/kv?prefix=flushed", "/v1/kv?prefix=logged", "/v1/tokens"]:
        checks.record(home, path)
    for name in "flushed", "logged":
        checks.record(home, f"/v1/contacts/{name}/history", needs_directory=True)
        checks.expect("GET", f"{BOOK}{name}-group.vcf", contains=[f"urn:uuid:{name}-card"])
    checks.expect("GET", "/v1/cluster", contains=['"name":"home"', '"name":"ship"'])
    used = {"lacks": ['"token":1,', '"token":2,'], "needs_directory": True}
    later.expect("POST", "/v1/leases/new/acquire", {"holder": "worker"}, **used)
    copy = record_offline_edits(home, later)

    folder.mkdir()
    if not is_sharded:
        (folder.parent / "local_copy.json").write_text(copy)
        (folder / "backup").write_bytes(record_backup(home, checks))
        (folder / "bundle").write_bytes(home.call("POST", "/v1/bundle/export", {}).body)
        dump = [program, "dump", "--node", home.http, "--output", folder / "dump"]
        subprocess.run(dump, check=True, env=ENVIRONMENT | {"GRAPEVINE_TOKEN": home.token})
    ship.kill()
    if is_sharded:
        record_hint(home, later)
    home.kill()
    for leaf in leaves:
        record_unsent_write(leaf)
    kept = cluster.nodes if is_sharded else [home]

    def stored(file: str) -> bytes:
        return b"".join((node.data / file).read_bytes() for node in kept)

    assert b"value of flushed" in stored("data.redb")
    assert b"value of logged" in stored("wal.log") and b"value of logged" not in stored("data.redb")
    for node in kept + leaves:
        pack(node.data, folder / node.name)
    checks += later
    checks.save(folder, cluster=cluster.name, admin_token=cluster.token)


def record_clusters(program: Path, scratch: Path, secret: Path, release: Path) -> None:
    for name in "replicated", "sharded":
        with Cluster(scratch / name, ["home", "ship"], secret, HOST) as cluster:
            record_cluster(cluster, program, release / name, name == "sharded")
    (release / "unsent_work.json").write_text(record_unsent_work(program))
