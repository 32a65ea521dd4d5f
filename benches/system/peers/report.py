"""Turns results.json into the table of docs/design/performance.md and the chart of the README."""

import json
import math
import re
from pathlib import Path
from statistics import median

RESULTS = Path(__file__).resolve().with_name("results.json")
DOCS = RESULTS.parents[3] / "docs"
# The label of a bar, the row of Grapevine, the peer, and its row if that is another one.
BARS = [
    ("Merge offline edits", "merge edits of both sides, s", "CouchDB", None),
    ("Copy to a new node", "copy them to a new node, s", "CouchDB", None),
    ("Load contacts", "load contacts, s", "CouchDB", None),
    ("SET", "SET/s", "Kvrocks", None),
    ("SET on three nodes", "SET/s until three nodes have it", "Kvrocks", None),
    ("Pipelined GET", "pipelined GET/s", "Kvrocks", None),
    ("Bare counts over HTTP", "HTTP counts/s of one counter", "Redis", "INCR/s of one key"),
    ("Counts of our clients", "HTTP counts/s with idempotency keys", "Redis", "INCR/s of one key"),
    ("SET", "SET/s", "Redis", None),
    ("PUT over HTTP", "HTTP PUT/s", "Redis", "SET/s"),
    ("Pipelined GET", "pipelined GET/s", "Redis", None),
]
WIDTH = 720
MIDDLE = 440
DOUBLING = 55
ROW_HEIGHT = 26


def table(results):
    def cell(runs):
        if not runs:
            return ""
        return f"{median(runs):,.0f}" if median(runs) >= 50 else f"{median(runs):.1f}"

    peers = results["settings"]
    lines = [
        f"{results['cores']} cores, {results['keys']:,} keys, {results['contacts']:,} contacts:",
        "",
    ]
    lines += [f"| | {' | '.join(peers)} |", "|---|" + "--:|" * len(peers)]
    for row, runs in results["rows"].items():
        lines.append(f"| {row} | {' | '.join(cell(runs.get(peer)) for peer in peers)} |")
    return "\n".join(
        [*lines, "", *(f"- **{peer}**: {settings}." for peer, settings in peers.items())]
    )


def chart(rows):
    def text(x, y, anchor, words):
        return f'<text x="{x:.0f}" y="{y}" text-anchor="{anchor}">{words}</text>'

    bars = [bar for bar in BARS if bar[1] in rows]
    height = ROW_HEIGHT * (len(bars) + 2)
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" '
        'font-family="sans-serif" font-size="13">',
        "<title>The speed of Grapevine as a multiple of that of its peers, "
        "on a logarithmic scale</title>",
        '<rect width="100%" height="100%" rx="8" fill="#fff"/>',
        text(MIDDLE - 10, 22, "end", "← Grapevine is slower"),
        text(MIDDLE + 10, 22, "start", "Grapevine is faster →"),
        f'<path d="M{MIDDLE} 8V{height - 8}" stroke="#888"/>',
    ]
    for index, (label, row, peer, peer_row) in enumerate(bars):
        ratio = median(rows[row]["Grapevine"]) / median(rows[peer_row or row][peer])
        ratio = 1 / ratio if row.endswith(", s") else ratio
        y = ROW_HEIGHT * (index + 2)
        end = MIDDLE + DOUBLING * math.log2(ratio)
        color, gap, anchor = ("#7b3fa0", 6, "start") if ratio >= 1 else ("#999", -6, "end")
        parts.append(text(12, y, "start", f"{label}, beside {peer}"))
        parts.append(f'<path d="M{MIDDLE} {y - 4}H{end:.0f}" stroke="{color}" stroke-width="16"/>')
        parts.append(text(end + gap, y, anchor, f"{ratio:.2g}×"))
    return "\n".join([*parts, "</svg>\n"])


def publish(results):
    (DOCS / "images/speed.svg").write_text(chart(results["rows"]))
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
