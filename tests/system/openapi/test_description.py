"""A linter and two client generators read /openapi.json."""

import os
import re
import shutil
from pathlib import Path

import pytest

from support.tools import create_venv, npm_install, run

pytestmark = pytest.mark.slow

FOLDER = Path(__file__).parent


@pytest.fixture(scope="module")
def node_modules():
    return npm_install(FOLDER)


def test_the_description_follows_the_recommended_rules_of_redocly(node_modules, url):
    env = os.environ | {"REDOCLY_TELEMETRY": "off", "REDOCLY_SUPPRESS_UPDATE_NOTICE": "true"}
    flags = ["--config", FOLDER / "redocly.yaml", "--format", "stylish"]
    run(node_modules / ".bin/redocly", "lint", f"{url}/openapi.json", *flags, env=env)


def test_a_typescript_client_is_generated_without_warnings_and_works(node_modules, url, tmp_path):
    (tmp_path / "node_modules").symlink_to(node_modules)
    shutil.copy(FOLDER / "common_requests.mts", tmp_path)
    generator = node_modules / ".bin/openapi-typescript"
    result = run(generator, f"{url}/openapi.json", "--output", "api.d.ts", cwd=tmp_path)
    assert not re.search("⚠|warn", result.stdout + result.stderr, re.IGNORECASE)

    flags = ["--strict", "--target", "es2022", "--module", "nodenext"]
    run(node_modules / ".bin/tsc", *flags, "common_requests.mts", cwd=tmp_path)
    run("node", "common_requests.mjs", url, cwd=tmp_path)


def test_a_python_client_is_generated_without_warnings_and_works(url, tmp_path):
    bin_dir = create_venv(FOLDER)
    # The generator formats its code with ruff, which it looks for in $PATH.
    env = os.environ | {"PATH": f"{bin_dir}:{os.environ['PATH']}", "PYTHONPATH": str(tmp_path)}
    generate = [bin_dir / "openapi-python-client", "generate", "--url", f"{url}/openapi.json"]
    flags = ["--fail-on-warning", "--meta", "none", "--output-path", "generated_client"]
    run(*generate, *flags, cwd=tmp_path, env=env)
    run(bin_dir / "python", FOLDER / "common_requests.py", url, env=env)
