"""The records of the job, and the edits that two sides make to them while they are apart."""

import random
from collections.abc import Callable
from typing import Any

Fields = dict[str, Any]
Records = dict[str, Fields]

WORDS = ["anchor", "ballast", "cargo", "deck", "filter", "gasket", "hatch", "keel", "pump", "rope"]


def sentence(rng: random.Random, words: int) -> str:
    return " ".join(rng.choices(WORDS, k=words))


def moment(rng: random.Random) -> str:
    month, day, hour = rng.randint(1, 12), rng.randint(1, 28), rng.randrange(24)
    return f"2027-{month:02}-{day:02}T{hour:02}:{rng.randrange(60):02}:00Z"


def flat(rng: random.Random) -> tuple[Fields, Fields, Fields]:
    """Ten short fields."""
    record = {
        "ship": f"ship-{rng.randrange(40)}",
        "crew": f"crew-{rng.randrange(900)}",
        "title": sentence(rng, 4),
        "note": sentence(rng, 4),
        "state": rng.choice(["open", "blocked", "done"]),
        "part": rng.randbytes(6).hex(),
        "hours": rng.randrange(12),
        "urgent": rng.random() < 0.2,
        "due": moment(rng),
        "checked": moment(rng),
    }
    return record, {"note": sentence(rng, 5)}, {"due": moment(rng)}


def nested(rng: random.Random) -> tuple[Fields, Fields, Fields]:
    """Both sides edit different members of one object."""
    site = {"deck": rng.randrange(9), "room": sentence(rng, 1), "frame": rng.randrange(200)}
    checks = {name: {"ok": True, "by": f"crew-{rng.randrange(900)}"} for name in WORDS[:3]}
    record = {"title": sentence(rng, 4), "site": site, "checks": checks}
    one, other = ({"checks": {name: {"by": f"chief-{rng.randrange(900)}"}}} for name in WORDS[:2])
    return record, one, other


def texts(rng: random.Random) -> tuple[Fields, Fields, Fields]:
    """A text of about 2 kB, which one side replaces."""
    record = {"title": sentence(rng, 4), "due": moment(rng), "report": sentence(rng, 330)}
    return record, {"report": sentence(rng, 330)}, {"due": moment(rng)}


SHAPES: dict[str, Callable[[random.Random], tuple[Fields, Fields, Fields]]] = {
    "flat": flat,
    "nested": nested,
    "texts": texts,
}


def workload(shape: str, count: int, seed: int) -> list[Records]:
    """Returns the records, and the merge patches of the two sides."""
    rng = random.Random(seed)
    rows = {f"jobs/{number:08}": SHAPES[shape](rng) for number in range(count)}
    return [{key: row[part] for key, row in rows.items()} for part in range(3)]


def apply_patch(fields: Fields, patch: Fields) -> None:
    for name, value in patch.items():
        if isinstance(value, dict):
            apply_patch(fields.setdefault(name, {}), value)
        else:
            fields[name] = value
