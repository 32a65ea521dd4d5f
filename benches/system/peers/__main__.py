"""Measures Grapevine beside Redis, Kvrocks, etcd and CouchDB, and prints the medians.

    apt-get install wrk redis-server redis-tools etcd-server
    micromamba create -p /opt/peers -c conda-forge couchdb kvrocks
    cargo build --profile production
    PATH=$PATH:/opt/peers/bin python3 -m benches.system.peers --save

Nothing else should run meanwhile. All programs use the same disk, one after the other, so only the
ratios say something about other machines. Without `--save`, a missing program is skipped.
"""

import contextlib
import json
import os
import re
import shutil
import sys
from collections import defaultdict
from pathlib import Path

from ..common import argument_parser, disk_directory
from . import merge, rates, report

# The name of each peer, its program, and its job.
JOBS = [
    ("Grapevine", None, rates.grapevine),
    ("Redis", "redis-server", rates.redis),
    ("Kvrocks", "kvrocks", rates.kvrocks),
    ("etcd", "etcd", rates.etcd),
    ("Grapevine", None, merge.grapevine),
    ("CouchDB", "couchdb", merge.couchdb),
]


def processor():
    name = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    return name[1].replace("(R)", "") if name else "an unknown processor"


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--keys", type=int, default=1_000_000, help="a multiple of 1,000")
    parser.add_argument("--contacts", type=int, default=20_000, help="a multiple of 1,000")
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--skip", action="append", default=[], metavar="PEER")
    parser.add_argument(
        "--save", action="store_true", help="replace results.json, the table and the chart"
    )
    options = parser.parse_args()
    jobs = []
    for name, program, job in JOBS:
        if name not in options.skip and (path := shutil.which(program or options.program)):
            jobs.append((name, path, job))
        elif options.save and name != "etcd":
            parser.error(f"the chart needs the program {program or options.program}")
        else:
            print(f"SKIPPED: {name}", file=sys.stderr)
    rows = defaultdict(lambda: defaultdict(list))
    settings = {}
    for name, program, job in jobs * options.runs:
        settings.setdefault(name, job.__doc__)
        with disk_directory() as directory, contextlib.ExitStack() as cleanup:
            for row, figure in job(program, Path(directory), cleanup, options):
                rows[row][name].append(round(figure, 2))
                print(f"{name:10} {row:52} {figure:10.1f}", file=sys.stderr)
    results = {"cores": os.cpu_count(), "keys": options.keys, "contacts": options.contacts}
    results |= {"processor": processor(), "settings": settings, "rows": rows}
    print(report.table(results))
    if options.save:
        report.RESULTS.write_text(json.dumps(results, indent=1) + "\n")
        report.publish(results)


if __name__ == "__main__":
    main()
