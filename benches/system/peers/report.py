"""Turns results.json into a table and a chart for the performance page, and one for the README."""

import json
import math
import re
from pathlib import Path
from statistics import median

RESULTS = Path(__file__).resolve().with_name("results.json")
DOCS = RESULTS.parents[3] / "docs"
# A bar has a label, the row of Grapevine, the peer, and its row if that is another one.
SYNC_BARS = [
    ("Merge offline edits", "merge edits of both sides, s", "CouchDB", None),
    ("Copy to a new node", "copy them to a new node, s", "CouchDB", None),
]
README_SECTIONS = {"Our main job: sync and merge": SYNC_BARS}
SECTIONS = {
    "Our main job: sync and merge": [
        *SYNC_BARS,
        ("Load contacts", "load contacts, s", "CouchDB", None),
    ],
    "Single keys": [
        ("GET", "GET/s", "Kvrocks", None),
        ("Pipelined GET", "pipelined GET/s", "Kvrocks", None),
        ("SET", "SET/s", "Kvrocks", None),
        ("SET on three nodes", "SET/s until three nodes have it", "Kvrocks", None),
        ("Pipelined GET", "pipelined GET/s", "Redis", None),
        ("SET", "SET/s", "Redis", None),
        ("PUT over HTTP", "HTTP PUT/s", "Redis", "SET/s"),
        ("Counts over HTTP", "HTTP counts/s with idempotency keys", "Redis", "INCR/s of one key"),
    ],
}
WIDTH = 760
MIDDLE = 390
DOUBLING = 45
ROW_HEIGHT = 26


def machine(results):
    return f"{results['cores']} cores of {results['processor']}"


def table(results):
    def cell(runs):
        if not runs:
            return ""
        return f"{median(runs):,.0f}" if median(runs) >= 50 else f"{median(runs):.1f}"

    peers = results["settings"]
    lines = [f"{machine(results)}, {results['keys']:,} keys, {results['contacts']:,} contacts:", ""]
    lines += [f"| | {' | '.join(peers)} |", "|---|" + "--:|" * len(peers)]
    for row, runs in results["rows"].items():
        lines.append(f"| {row} | {' | '.join(cell(runs.get(peer)) for peer in peers)} |")
    return "\n".join(
        [*lines, "", *(f"- **{peer}**: {settings}." for peer, settings in peers.items())]
    )


def speedups(rows, row, peer, peer_row):
    """Returns Grapevine's speed as a multiple of the peer's, for each run."""
    pairs = zip(rows[row]["Grapevine"], rows[peer_row or row][peer], strict=True)
    return [theirs / ours if row.endswith(", s") else ours / theirs for ours, theirs in pairs]


def text(x, y, anchor, words, weight="normal"):
    return f'<text x="{x}" y="{y}" text-anchor="{anchor}" font-weight="{weight}">{words}</text>'


def bar(y, label, ratios):
    """Draws the median as a bar, and the range of the runs as a thin line."""
    low, middle, high = min(ratios), median(ratios), max(ratios)
    left, end, right = (round(MIDDLE + DOUBLING * math.log2(x)) for x in (low, middle, high))
    color = "#b58ad1" if middle >= 1 else "#bbb"
    return [
        text(24, y, "start", label),
        f'<path d="M{MIDDLE} {y - 4}H{end}" stroke="{color}" stroke-width="16"/>',
        f'<path d="M{left} {y - 8}v8m0 -4H{right}m0 -4v8" stroke="#000" fill="none"/>',
        text(WIDTH - 100, y, "end", f"{middle:.2g}×", "bold"),
        text(WIDTH - 92, y, "start", f"{low:.2g} to {high:.2g}" if len(ratios) > 1 else ""),
    ]


def chart(results, sections):
    parts = []
    y = ROW_HEIGHT
    for heading, bars in sections.items():
        y += ROW_HEIGHT
        parts.append(text(12, y, "start", heading, "bold"))
        for label, row, peer, peer_row in bars:
            y += ROW_HEIGHT
            ratios = speedups(results["rows"], row, peer, peer_row)
            parts += bar(y, f"{label}, beside {peer}", ratios)
    runs = f"Median and range of {len(ratios)} runs" if len(ratios) > 1 else "One run"
    caption = f"{runs}, on {machine(results)}"
    return "\n".join(
        [
            f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {y + 2 * ROW_HEIGHT}" '
            'font-family="sans-serif" font-size="13">',
            "<title>The speed of Grapevine as a multiple of that of its peers, "
            "on a logarithmic scale</title>",
            '<rect width="100%" height="100%" rx="8" fill="#fff"/>',
            text(MIDDLE - 10, 22, "end", "← Grapevine is slower"),
            text(MIDDLE + 10, 22, "start", "Grapevine is faster →"),
            f'<path d="M{MIDDLE} 8V{y + 10}" stroke="#888"/>',
            *parts,
            text(12, y + ROW_HEIGHT + 10, "start", caption),
            "</svg>\n",
        ]
    )


def publish(results):
    (DOCS / "images/speed.svg").write_text(chart(results, SECTIONS))
    (DOCS / "images/sync-speed.svg").write_text(chart(results, README_SECTIONS))
    page = DOCS / "design/performance.md"
    page.write_text(
        re.sub(
            r"(?s)(?<=<!-- results -->\n).*(?=<!-- end -->)",
            f"\n{table(results)}\n\n",
            page.read_text(),
        )
    )


if __name__ == "__main__":
    publish(json.loads(RESULTS.read_text()))
