"""Measures our main job beside Loro and Yrs: load records, copy them, edit both sides apart, merge.

    pip install loro pycrdt
    cargo build --profile production
    python3 -m benches.system.engines --records 20000,200000 flat nested texts

Nothing else should run meanwhile. A library that is not installed is skipped. All engines get
batches of 1,000 records as JSON, and sync each batch and each merge to the disk. The figures are
the CPU time of both replicas, and the bytes between them. Those of Grapevine include HTTP and its
protocol, and those of the libraries their calls from Python. At the end, each field is checked.
"""

import gc
import importlib.util
import itertools
import sys
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from ..common import (
    argument_parser,
    disk_directory,
    integer_list,
    parse_with_parts,
    print_header,
    print_row,
)
from .libraries import Libraries, Loro, Yrs
from .nodes import Nodes
from .workloads import SHAPES, Records, apply_patch, workload

Engine = Callable[[Path, ExitStack], Nodes | Libraries]
BATCH_RECORDS = 1_000
FEW_EDITS = 100


def batches(records: Records) -> list[Records]:
    items = list(records.items())
    starts = range(0, len(items), BATCH_RECORDS)
    return [dict(items[start : start + BATCH_RECORDS]) for start in starts]


def measure(pair: Nodes | Libraries, shape: str, count: int) -> dict[str, float]:
    records, *all_edits = workload(shape, count, seed=1)
    step = max(1, count // FEW_EDITS)
    few_edits = [
        dict(itertools.islice(edits.items(), 0, None, step))
        for edits in workload(shape, count, seed=2)[1:]
    ]
    # Otherwise each collection during a library's step would visit all these records.
    gc.freeze()
    cpu_s, sent = {}, {}
    cpu_s["load"] = pair.write(0, batches(records), is_new=True)
    cpu_s["copy"], sent["copy"] = pair.merge()
    for name, edits in ("all", all_edits), (str(len(few_edits[0])), few_edits):
        pair.separate()
        cpu_s[f"edit {name}, on both sides"] = sum(
            pair.write(side, batches(edits[side]), is_new=False) for side in (0, 1)
        )
        cpu_s[f"merge {name}"], sent[f"merge {name}"] = pair.merge()
        for patches in edits:
            apply_patch(records, patches)
    reads = [pair.read(side) for side in (0, 1)]
    assert all(found == records for _, found in reads), "a record differs"
    cpu_s["stop"] = pair.stop()
    cpu_s["**the whole job**"] = sum(cpu_s.values())
    cpu_s["read all"] = reads[1][0]
    rows = {f"{name}, ms": seconds * 1_000 for name, seconds in cpu_s.items()}
    return rows | {f"{name}, kB": size / 1_000 for name, size in sent.items()}


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("--records", type=integer_list, default=[20_000], help="a list of sizes")
    options = parse_with_parts(parser, SHAPES)
    engines: dict[str, Engine] = {"Grapevine": partial(Nodes, options.program)}
    for kind in Loro, Yrs:
        if importlib.util.find_spec(kind.package):
            engines[kind.__name__] = partial(Libraries, kind)
        else:
            print(f"SKIPPED: {kind.__name__}", file=sys.stderr)
    for shape, count in itertools.product(options.parts, options.records):
        columns = []
        for engine in engines.values():
            with disk_directory() as directory, ExitStack() as cleanup:
                columns.append(measure(engine(Path(directory), cleanup), shape, count))
        print_header(f"{count:,} records, {shape}", *engines, "Grapevine / the best other")
        for row in columns[0]:
            ours, *others = (column[row] for column in columns)
            figures = (f"{figure:,.{0 if figure >= 20 else 1}f}" for figure in (ours, *others))
            print_row(row, *figures, f"{ours / min(others):.2f}" if others else "")


if __name__ == "__main__":
    main()
