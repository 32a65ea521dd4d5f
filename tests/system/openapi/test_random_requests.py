"""schemathesis sends random requests, and compares the responses with /openapi.json.

$OPENAPI_EXAMPLES is the number of random requests for each operation. $OPENAPI_SEED repeats a run.
schemathesis gets no time limit, because it then skips most operations and still reports success.
"""

import os
import re
import sys
from pathlib import Path

import pytest

from support.tools import require_module, run

pytestmark = pytest.mark.slow

FOLDER = Path(__file__).parent
MAX_EXAMPLES = int(os.environ.get("OPENAPI_EXAMPLES", 20))
EXCLUDED_OPERATIONS = [
    # These streams never end.
    "streamTopic",
    "watch",
    # These would end the run.
    "leaveCluster",
    "rebalance",
    "rotateSecret",
    "createFirstToken",
    "revokeAllTokens",
    # schemathesis cannot generate a bundle or a backup.
    "importBundle",
    "recover",
]


# The examples come first, because they create data that the later requests find.
@pytest.mark.parametrize("phase", ["coverage", "fuzzing"])
@pytest.mark.timeout(3600)
def test_each_response_matches_the_description(url, tmp_path, phase):
    require_module("schemathesis")
    command = [Path(sys.executable).with_name("schemathesis")]
    command += ["--config-file", FOLDER / "schemathesis.toml", "run", f"{url}/openapi.json"]
    command += [f"--phases=examples,{phase}", f"--max-examples={MAX_EXAMPLES}"]
    command += [
        "--request-timeout=20",
        "--generation-database=none",
        "--warnings=off",
        "--no-color",
    ]
    command += [f"--exclude-operation-id={operation}" for operation in EXCLUDED_OPERATIONS]
    # A request that the schemas allow may still fail, because no schema says which tokens, cursors
    # and tags a node gave. tests/contract/openapi.rs checks that the examples succeed.
    command += ["--exclude-checks=positive_data_acceptance"]
    if seed := os.environ.get("OPENAPI_SEED"):
        command += [f"--seed={seed}"]
    env = os.environ | {"SCHEMATHESIS_HOOKS": str(FOLDER / "schemathesis_hooks.py")}
    report = run(*command, cwd=tmp_path, env=env).stdout
    print(report)
    selected = re.search(r"Selected: (\d+)", report)[1]
    tested = re.search(r"Tested: (\d+)", report)[1]
    assert tested == selected
