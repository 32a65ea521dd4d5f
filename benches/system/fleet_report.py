"""Turns the results of `fleet` into the tables and the chart of docs/design/performance.md."""

import json
import math
import re
from pathlib import Path

RESULTS = Path(__file__).resolve().with_name("fleet.json")
DOCS = RESULTS.parents[2] / "docs"
# The title of the first column of each table.
TITLES = {
    "join": "joining hubs",
    "idle": "idle hubs",
    "serf": "idle nodes of Serf",
    "leaf": "leaves, one write in 5 s",
    "burst": "leaves that all write",
    "chain": "shops with a scope",
    "waves": "shops that have written to one hub",
}
# The label and the color of each line.
LINES = {
    "idle": ("An idle hub", "#7b3fa0"),
    "serf": ("An idle node of Serf", "#666"),
    "leaf": ("A leaf, with one write in 5 s", "#2a7d4f"),
}
WIDTH = 720
HEIGHT = 340
LEFT = 60
RIGHT = 680
TOP = 70
BOTTOM = 285
GRID_MB = 25


def by_size(rows):
    return sorted((int(size), figures) for size, figures in rows.items())


def number(value):
    return f"{value:,.0f}" if value >= 20 else f"{value:g}"


def tables(results):
    def table(title, rows):
        columns = list(rows[0][1])
        lines = [f"| {title} | {' | '.join(columns)} |", "|--:" * (len(columns) + 1) + "|"]
        for size, figures in rows:
            lines.append(f"| {size} | {' | '.join(number(figures[name]) for name in columns)} |")
        return "\n".join(lines)

    measured = [name for name in TITLES if name in results]
    return "\n\n".join(table(TITLES[name], by_size(results[name])) for name in measured)


def chart(lines):
    """`lines` has the megabytes a day, by the name of the line and the size of the fleet."""
    sizes = sorted({size for line in lines.values() for size in line})
    top_mb = GRID_MB * math.ceil(max(max(line.values()) for line in lines.values()) / GRID_MB)

    def x(size):
        share = math.log(size / sizes[0]) / (math.log(sizes[-1] / sizes[0]) or 1)
        return round(LEFT + 20 + share * (RIGHT - LEFT - 40))

    def y(megabytes):
        return round(BOTTOM - (BOTTOM - TOP) * megabytes / top_mb)

    def text(left, top, anchor, words, color="#000"):
        return f'<text x="{left}" y="{top}" text-anchor="{anchor}" fill="{color}">{words}</text>'

    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" '
        'font-family="sans-serif" font-size="13">',
        "<title>The traffic of one node against the size of its fleet</title>",
        '<rect width="100%" height="100%" rx="8" fill="#fff"/>',
        text(LEFT, 22, "start", "Megabytes a day that one node sends and receives"),
        text(WIDTH // 2, HEIGHT - 12, "middle", "Nodes of that kind, on a logarithmic scale"),
        *(text(x(size), BOTTOM + 20, "middle", size) for size in sizes),
    ]
    for megabytes in range(0, top_mb + 1, GRID_MB):
        parts.append(f'<path d="M{LEFT} {y(megabytes)}H{RIGHT}" stroke="#ddd"/>')
        parts.append(text(LEFT - 8, y(megabytes) + 4, "end", megabytes))
    for index, (name, line) in enumerate(lines.items()):
        label, color = LINES[name]
        points = " ".join(f"{x(size)},{y(megabytes)}" for size, megabytes in line.items())
        parts.append(text(LEFT + 190 * index, 44, "start", f"● {label}", color))
        parts.append(f'<polyline points="{points}" fill="none" stroke="{color}" stroke-width="2"/>')
        for size, megabytes in line.items():
            # Of two points that are close, the lower one has its number below.
            gaps = [y(megabytes) - y(other.get(size, 0)) for other in lines.values()]
            offset = 18 if any(0 < gap < 24 for gap in gaps) else -9
            parts.append(f'<circle cx="{x(size)}" cy="{y(megabytes)}" r="4" fill="{color}"/>')
            parts.append(text(x(size), y(megabytes) + offset, "middle", number(megabytes), color))
    return "\n".join([*parts, "</svg>\n"])


def save(new):
    """Replaces the saved results of the parts in `new`."""
    results = (json.loads(RESULTS.read_text()) if RESULTS.exists() else {}) | new
    RESULTS.write_text(json.dumps(results, indent=2) + "\n")
    lines = {
        name: {size: figures["MB a day"] for size, figures in by_size(results[name])}
        for name in LINES
        if name in results
    }
    if lines:
        (DOCS / "images/fleet.svg").write_text(chart(lines))
    page = DOCS / "design/performance.md"
    place = r"(?s)(?<=<!-- fleet -->\n).*(?=<!-- end of fleet -->)"
    page.write_text(re.sub(place, f"\n{tables(results)}\n\n", page.read_text()))


if __name__ == "__main__":
    save({})
