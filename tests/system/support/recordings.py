"""The files of releases in tests/data/releases, for the recorder and for the tests."""

import gzip
import json
import time
from pathlib import Path
from typing import Any

from .nodes import JSON, Node, Response

RELEASES = Path(__file__).resolve().parents[2] / "data/releases"
# These fields of a response change with the time, or with the node that responds.
VOLATILE = {"node", "retention_s", "left_ms", "since", "until"}


def recorded(pattern: str) -> list[Path]:
    """Returns the files or folders of all releases that match `pattern`."""
    paths = sorted(RELEASES.glob(f"*/{pattern}"))
    assert paths, f"no release has {pattern}"
    return paths


def label(path: Path) -> str:
    """Returns the id of a test for a result of `recorded`."""
    return str(path.relative_to(RELEASES))


def read_recording(folder: Path) -> dict[str, Any]:
    """Returns what `Checks.save` has written."""
    return json.loads((folder / "checks.json").read_text())


def pack(directory: Path, folder: Path) -> None:
    """Copies the files of `directory` to `folder`, and compresses each."""
    for file in directory.rglob("*"):
        # The reserve has no content.
        if file.is_file() and file.name != "reserve":
            packed = folder / f"{file.relative_to(directory)}.gz"
            packed.parent.mkdir(parents=True, exist_ok=True)
            packed.write_bytes(gzip.compress(file.read_bytes(), mtime=0))


def unpack(folder: Path, directory: Path) -> None:
    """Undoes `pack`. Git keeps no modes, so each file becomes private, as the program made it."""
    for packed in folder.rglob("*.gz"):
        file = directory / packed.relative_to(folder).with_suffix("")
        file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        file.touch(mode=0o600)
        file.write_bytes(gzip.decompress(packed.read_bytes()))


def stable(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: stable(item) for name, item in value.items() if name not in VOLATILE}
    return [stable(item) for item in value] if isinstance(value, list) else value


def includes(actual: Any, expected: Any) -> bool:
    """Returns whether the values are equal, except for fields that only `actual` has."""
    if isinstance(actual, dict) and isinstance(expected, dict):
        return all(name in actual and includes(actual[name], expected[name]) for name in expected)
    if isinstance(actual, list) and isinstance(expected, list):
        return len(actual) == len(expected) and all(map(includes, actual, expected))
    return actual == expected


def is_expected(response: Response, check: dict[str, Any]) -> bool:
    text = response.body.decode()
    return (
        response.status == check["status"]
        and (check["json"] is None or includes(response.json(), check["json"]))
        and all(part in text for part in check["contains"])
        and not any(part in text for part in check["lacks"])
    )


class Checks(list[dict[str, Any]]):
    """The requests that the tests send, with the responses that they expect."""

    def expect(
        self,
        method: str,
        path: str,
        body: str | dict[str, Any] = "",
        headers: dict[str, str] | None = None,
        **expected: Any,
    ) -> None:
        if isinstance(body, dict):
            body = json.dumps(body)
            headers = JSON | (headers or {})
        check = {"method": method, "path": path, "headers": headers or {}, "body": body}
        defaults = {"status": 200, "json": None, "contains": [], "lacks": []}
        self.append(check | defaults | {"needs_directory": False} | expected)

    def record(self, node: Node, path: str, **more: Any) -> None:
        """Expects the response that `node` gives now."""
        response = node.call("GET", path)
        if "json" in response.headers["Content-Type"]:
            assert response.json().get("items", True), f"{path} is empty"
            self.expect("GET", path, json=stable(response.json()), **more)
        else:
            self.expect("GET", path, contains=[response.body.decode()], **more)

    def save(self, folder: Path, **facts: Any) -> None:
        """Writes `checks.json`: the time, the facts that a test needs, and the checks."""
        head = json.dumps({"unix_ms": time.time_ns() // 10**6} | facts).removesuffix("}")
        lines = ",\n".join(json.dumps(check, ensure_ascii=False) for check in self)
        (folder / "checks.json").write_text(f'{head}, "checks": [\n{lines}\n]}}\n')


def run_checks(node: Node, checks: list[dict[str, Any]]) -> None:
    """Runs recorded checks in their order. The node must have all data already."""
    assert checks
    for check in checks:
        response = node.send(check["method"], check["path"], check["body"], check["headers"])
        assert is_expected(response, check), f"{check}: {response.status} {response.body!r}"
