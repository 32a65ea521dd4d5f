"""Judges and draws the samples of the soak test. A sample maps columns to numbers."""

from statistics import mean, median, quantiles


def peak(values):
    """The top of a sawtooth, without single outliers."""
    return quantiles(values, n=10, method="inclusive")[-1]


# For each measure: its title, the statistic of a third, and the growth that is allowed from the
# middle third to the last, as a share and as an amount. Something that grows at a constant rate
# from zero has a share of 0.5 or more. Other programs on the machine change latency and CPU time,
# so those limits are wide.
MEASURES = {
    "memory_mib": ("Resident memory, MiB", median, 0.03, 1),
    "disk_mib": ("Disk space without the reserve, MiB", peak, 0.05, 1),
    "tombstones": ("Deletions that wait for garbage collection", median, 0.20, 0),
    "open_files": ("Open files", median, 0, 3),
    "latency_ms": ("Request latency, ms", median, 1.0, 1),
    "cpu_ms": ("CPU time for each request of the load, ms", mean, 0.30, 0),
}
COLORS = ["#0072b2", "#d55e00", "#009e73", "#cc79a7", "#999999"]
WIDTH, HEIGHT, MARGIN = 380, 150, 50


def series(samples, measure):
    """Returns the points (minute, value) of each line of a measure. A stopped node has none."""
    columns = sorted({name for sample in samples for name in sample if name.endswith(measure)})
    return {
        name.split(".")[0]: [
            (sample["minute"], sample[name]) for sample in samples if name in sample
        ]
        for name in columns
    }


def judge(samples, start):
    """Prints a table, and returns the lines that do not level off after the minute `start`."""
    third = (samples[-1]["minute"] - start) / 3
    failures = []
    print(f"{'':20}{'middle third':>14}{'last third':>14}{'limit':>14}")
    for measure, (_, statistic, share, amount) in MEASURES.items():
        for name, points in series(samples, measure).items():
            middle = statistic([value for at, value in points if third < at - start <= 2 * third])
            last = statistic([value for at, value in points if at - start > 2 * third])
            limit = middle * (1 + share) + amount
            verdict = "  GROWS" if last > limit else ""
            print(f"{name + ' ' + measure:20}{middle:14.2f}{last:14.2f}{limit:14.2f}{verdict}")
            if verdict:
                failures.append(f"{measure} of {name} does not level off")
    return failures


def panel(title, lines, end):
    highest = max(value for points in lines.values() for _, value in points)
    steps = (digit * 10**power for power in range(-2, 9) for digit in (1, 2, 3, 5))
    step = next(step for step in steps if 4 * step >= highest)
    yield f'<text y="-26" font-weight="bold">{title}</text>'
    for tick in range(5):
        y = HEIGHT * (1 - tick / 4)
        yield f'<path d="M0 {y}H{WIDTH}" stroke="#ddd"/>'
        yield f'<text x="-6" y="{y + 4}" text-anchor="end">{step * tick:,g}</text>'
    for third in range(4):
        x = round(WIDTH * third / 3)
        yield f'<path d="M{x} 0V{HEIGHT}" stroke="#ddd"/>'
        label = f"{end * third / 3:.0f} min"
        yield f'<text x="{x}" y="{HEIGHT + 16}" text-anchor="middle">{label}</text>'
    # The first lines are the nodes that never restart. They are drawn last, on top.
    for index, (name, points) in reversed(list(enumerate(lines.items()))):
        path = " ".join(
            f"{WIDTH * at / end:.0f},{HEIGHT * (1 - value / step / 4):.1f}" for at, value in points
        )
        yield f'<polyline points="{path}" fill="none" stroke="{COLORS[index]}"/>'
        yield f'<text x="{index * 55}" y="-9" fill="{COLORS[index]}">{name}</text>'


def plot(samples):
    """Returns an SVG image with a panel for each measure."""
    width, height = WIDTH + 2 * MARGIN, HEIGHT + MARGIN + 30
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {2 * width} {3 * height}"',
        ' font-family="sans-serif" font-size="12"><rect width="100%" height="100%" fill="#fff"/>',
    ]
    for index, (measure, (title, *_)) in enumerate(MEASURES.items()):
        x, y = index % 2 * width + MARGIN + 10, index // 2 * height + MARGIN
        lines = panel(title, series(samples, measure), samples[-1]["minute"])
        parts += [f'<g transform="translate({x} {y})">', *lines, "</g>"]
    return "\n".join([*parts, "</svg>\n"])
