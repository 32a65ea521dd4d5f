"""Compares bare counts of one counter with counts as our clients send them. Needs wrk.

Our clients add a session token and an idempotency key. The load is that of `peers`.
"""

from contextlib import ExitStack
from pathlib import Path

from .common import (
    argument_parser,
    converge,
    disk_directory,
    integer_list,
    print_header,
    print_row,
    session_tokens,
    start_node,
)
from .peers.rates import count_rate


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--nodes", type=integer_list, default=[1, 3], help="default: 1,3")
    options = parser.parse_args()
    print_header("nodes", "bare counts/s", "with token and key", "ratio")
    for size in options.nodes:
        with disk_directory() as directory, ExitStack() as cleanup:
            node = start_node(cleanup, options.program, Path(directory), "n0")
            for number in range(1, size):
                start_node(cleanup, options.program, Path(directory), f"n{number}", seed=node.peer)
            tokens = session_tokens(node)
            converge(node, size)
            bare = count_rate(node)
            keyed = count_rate(node, tokens)
            print_row(size, f"{bare:,.0f}", f"{keyed:,.0f}", f"{keyed / bare:.2f}")


if __name__ == "__main__":
    main()
