"""Records the backups of two nodes of a sharded cluster, which together have all partitions.

`releases/test_sharded_backup.py` reads the files.
"""

from pathlib import Path

from recording.clusters import HOST
from recording.data import TEXT, write_all
from support.nodes import Cluster
from support.recordings import Checks

# Each node lacks a third of the partitions, so each backup lacks some of so many keys.
SPREAD_KEYS = 40


def record_sharded_backup(program: Path, scratch: Path, secret: Path, folder: Path) -> None:
    folder.mkdir()
    with Cluster(scratch / folder.name, ["home", "ship", "depot"], secret, HOST) as cluster:
        home, ship, _ = cluster.nodes
        cluster.start(program, ["home"], replication_factor=2)
        for number in range(SPREAD_KEYS):
            home.call("PUT", f"/v1/kv/spread-{number}", f"value {number}", TEXT)
        later = Checks()
        paths = write_all(cluster, "logged", later)
        paths += ["/v1/kv?prefix=spread", "/v1/contacts", "/v1/trash"]
        checks = Checks()
        for path in paths:
            checks.record(home, path)
        for node in home, ship:
            node.run("backup", "--output", folder / f"{node.name}.backup")
    checks += [check for check in later if not check["needs_directory"]]
    checks.save(folder, admin_token=cluster.token)
