#!/usr/bin/env python3
"""Records the files of a release in tests/data/releases/VERSION. Later builds must open them.

    tests/system/record_fixtures.py PROGRAM

Run it once for each release, as root on Linux, after `npm ci` in clients/javascript. It runs in a
private network, so that the files have only loopback addresses, and discovery reaches nobody.

It never changes a file. If the release has a folder already, it adds the parts that are missing.
PROGRAM must then be the program of that release, and not a later build with the same version.
"""

import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from recording.clusters import record_clusters
from recording.fleet import record_fleet
from recording.late_edits import record_late_edits
from recording.sharded_backup import record_sharded_backup
from support.namespaces import private_network
from support.nodes import new_secret
from support.recordings import RELEASES


def main() -> None:
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    program = Path(shutil.which(sys.argv[1]) or sys.argv[1]).resolve()
    version = subprocess.check_output([program, "--version"], text=True).split()[1]
    release = RELEASES / version
    with tempfile.TemporaryDirectory() as directory, private_network():
        scratch = Path(directory)
        # The release gets its files only when all parts have succeeded.
        recorded = scratch / "release"
        recorded.mkdir()
        secret = release / "secret"
        if not release.exists():
            secret = new_secret(program, recorded / "secret")
            record_clusters(program, scratch, secret, recorded)
        if not (release / "fleet").exists():
            record_fleet(program, scratch, recorded / "fleet")
        if not (release / "sharded_backup").exists():
            record_sharded_backup(program, scratch, secret, recorded / "sharded_backup")
        if not (release / "late_edits").exists():
            record_late_edits(program, scratch, recorded / "late_edits")
        names = sorted(path.name for path in recorded.iterdir())
        if not names:
            sys.exit(f"{release} is complete, and the files of a release never change")
        shutil.copytree(recorded, release, dirs_exist_ok=True)
    print(f"recorded in {release}: {', '.join(names)}")


if __name__ == "__main__":
    main()
