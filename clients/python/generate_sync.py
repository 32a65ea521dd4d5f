"""Generates `_sync` from `_async` by removing `async` and `await`, as httpcore does.

Each folder has its own `runtime.py` for the differences between threads and tasks. Needs ruff.
"""

import re
import subprocess
import sys
from pathlib import Path

PACKAGE = Path(__file__).resolve().parent / "src/grapevine"
HANDWRITTEN = {"__init__.py", "runtime.py"}
REPLACEMENTS = {
    r"\b(async|await) ": "",
    r"Async(?=[A-Z])": "",
    r"\basynccontextmanager\b": "contextmanager",
    r"\b(__)?a(close|closing|exit|iter_text|next|read)(__)?\b": r"\1\2\3",
}


def generate() -> dict[Path, str]:
    files = {}
    for source in (PACKAGE / "_async").glob("*.py"):
        if source.name in HANDWRITTEN:
            continue
        target, code = PACKAGE / "_sync" / source.name, source.read_text()
        for pattern, replacement in REPLACEMENTS.items():
            code = re.sub(pattern, replacement, code)
        for command in [["check", "--fix-only", "--select=I"], ["format"]]:
            ruff = [sys.executable, "-m", "ruff", *command, "--quiet", f"--stdin-filename={target}"]
            code = subprocess.check_output(ruff, input=code, text=True)
        files[target] = f"# Generated from _async by generate_sync.py. Do not edit.\n{code}"
    return files


if __name__ == "__main__":
    for target, code in generate().items():
        target.write_text(code)
