"""Times each feature through each interface, at a usual size and at ten times that.

    pip install httpx 'pyjwt[crypto]'
    cargo build --profile production
    cargo bench --bench client --no-run      # prints the path of a program
    python3 -m benches.system.features --rust PROGRAM

Each feature and size gets a new node with a secret and an admin token. The CPU time is that of the
nodes and the client together. A row that can be repeated shows its median. The growth compares the
CPU times of both sizes. The ratio compares the larger size with the baseline: by CPU time, or on a
slow line by wall time. If `couchdb` is on the PATH, it is a peer in `queries` and `users`.

GROWS marks a row that takes more than 15 times as long for ten times the input. A row with "(one)"
does the same work beside ten times the data, and gets the mark above 3 times. After a row has
failed, the later rows of its feature may have less data.
"""

import re
import signal
import statistics
import time
from argparse import Namespace
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from ..common import argument_parser, disk_directory, parse_with_parts, print_header, print_row
from .interfaces import Driver, drivers
from .rows import FEATURES
from .testbed import Cost, Row, Testbed

MAX_GROWTH = 15
MAX_FLAT_GROWTH = 3
MAX_REPEATS = 100
REPEAT_FOR_S = 0.1
# Below this, the growth of a single run is noise.
MIN_MARKED_S = 0.001

Results = dict[str, tuple[Row, Cost | str]]


class TimeLimit(Exception):
    """Not an `OSError`, which would be taken for a failed request and retried."""


@contextmanager
def time_limit(seconds: float) -> Iterator[None]:
    def interrupt(*_: object) -> None:
        raise TimeLimit(f"more than {seconds:g} s")

    signal.signal(signal.SIGALRM, interrupt)
    signal.setitimer(signal.ITIMER_REAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)


def measure(bed: Testbed, row: Row) -> Cost:
    bed.settle()
    costs: list[Cost] = []
    deadline = time.monotonic() + REPEAT_FOR_S
    while len(costs) < (1 if row.once else MAX_REPEATS):
        before = bed.clocks()
        result = row.work()
        costs.append(Cost(*(end - start for start, end in zip(before, bed.clocks(), strict=True))))
        assert row.count in (None, result), f"{result} items instead of {row.count}"
        # A first call can also fill a cache, so a second one follows unless it is slow.
        if time.monotonic() > deadline and (len(costs) > 1 or costs[0].wall_s > 5 * REPEAT_FOR_S):
            break
    return Cost(*map(statistics.median_low, zip(*costs, strict=True)))


def describe(error: Exception) -> str:
    return "FAILED: " + " ".join((str(error) or repr(error)).split())[:200]


def run(name: str, size: int, clients: dict[str, Driver], options: Namespace) -> Results:
    results: Results = {}
    with disk_directory() as directory, ExitStack() as cleanup:
        bed = Testbed(options.program, Path(directory), cleanup, size, clients)
        rows = FEATURES[name][1](bed)
        while True:
            try:
                with time_limit(3 * options.limit):
                    row = next(rows)
            except StopIteration:
                return results
            except Exception as error:
                print_row(f"{name}: preparing a row at size {size}", describe(error))
                return results
            # Later rows need the writes of a row that runs once.
            if row.once or re.search(options.rows, row.title):
                try:
                    with time_limit(options.limit):
                        results[row.title] = row, measure(bed, row)
                except Exception as error:
                    results[row.title] = row, describe(error)
                    bed.http.close()


def figures(row: Row, small: Cost, large: Cost, baseline: Cost | str | None) -> list[str]:
    times = small.cpu_s, large.cpu_s, large.node_s, large.wall_s
    cells = [f"{seconds * 1_000:,.{2 if seconds < 0.01 else 0}f}" for seconds in times]
    growth = large.cpu_s / small.cpu_s
    grows = growth > (MAX_FLAT_GROWTH if row.flat else MAX_GROWTH) and large.cpu_s > MIN_MARKED_S
    cells.append(f"{growth:.1f}" + " GROWS" * grows)
    if not isinstance(baseline, Cost):
        return [*cells, "", ""]
    ratio = large.wall_s / baseline.wall_s if row.by_wall else large.cpu_s / baseline.cpu_s
    return [*cells, f"{ratio:.1f}", row.baseline]


def report(small: Results, large: Results, pattern: str) -> None:
    for title, (row, small_cost) in small.items():
        if not re.search(pattern, title):
            continue
        large_cost = large[title][1] if title in large else "not run"
        label = title + " (one)" * row.flat
        if isinstance(small_cost, str):
            print_row(label, small_cost)
        elif isinstance(large_cost, str):
            print_row(label, f"{small_cost.cpu_s * 1_000:,.2f}", large_cost)
        else:
            baseline = large[row.baseline][1] if row.baseline in large else None
            print_row(label, *figures(row, small_cost, large_cost, baseline))


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("--rows", default="", metavar="REGEX", help="only rows with such a title")
    parser.add_argument("--scale", type=float, default=1, help="multiplies all sizes")
    parser.add_argument("--limit", type=float, default=15, help="seconds for a row; default: 15")
    parser.add_argument("--rust", metavar="PROGRAM", help="default: no rows for the Rust client")
    parser.add_argument("--clients", type=Path, default="clients", help="those of another version")
    options = parse_with_parts(parser, FEATURES)
    with ExitStack() as cleanup:
        clients = drivers(options.clients.resolve(), options.rust, cleanup)
        for name in options.parts:
            size = max(1, round(FEATURES[name][0] * options.scale))
            times = f"CPU ms, {size:,}", f"CPU ms, {10 * size:,}", "of it nodes", "wall ms"
            print_header(name, *times, "growth", "ratio", "to")
            small, large = (run(name, factor * size, clients, options) for factor in (1, 10))
            report(small, large, options.rows)


if __name__ == "__main__":
    main()
