"""Installs the JavaScript client as its README says, and checks it without the repository."""

import os
from pathlib import Path

import pytest

from support.tools import LICENCES, ROOT, code_block, npm_install, require, run

pytestmark = pytest.mark.slow

# For each way, a text by which we find its commands.
SOURCES = {"git": "pnpm add", "package": "npm pack"}

DEVICE = """
import { DatabaseSync } from "node:sqlite";
import { Grapevine, LocalCopy, sqliteStorage } from "grapevine-client";

const [, node, action] = process.argv;
const copy = await LocalCopy.open(new Grapevine({ nodes: [node] }), {
  storage: sqliteStorage(new DatabaseSync("device.db")),
  collections: ["maps"],
});
const vans = copy.collection("vans/");
if (action === "edit") await vans.form(await vans.get("7")).save({ oil: "full" });
else await copy.sync();
copy.close();
"""


@pytest.fixture(scope="module", params=SOURCES)
def project(request, install, tmp_path_factory):
    """The directory of a new project that has installed the client."""
    require("npm", "npm")
    commands = code_block("clients/javascript/README.md", "sh", SOURCES[request.param])
    pnpm = npm_install(Path(__file__).parent) / ".bin"
    return install(
        f"npm init --yes\n{commands}",
        PATH=f"{pnpm}:{os.environ['PATH']}",
        PNPM_CONFIG_STORE_DIR=str(tmp_path_factory.mktemp("pnpm")),
    )


def test_the_package_contains_the_licences_and_the_types(project):
    package = project / "node_modules/grapevine-client"
    assert (package / "types/client.d.ts").is_file()
    for licence in LICENCES:
        assert (package / licence).read_text() == (ROOT / licence).read_text()


def test_the_installed_client_merges_an_offline_edit(project, node):
    def device(action):
        run("node", "--input-type=module", "--eval", DEVICE, node.http, action, cwd=project)

    node.call("PUT", "/v1/maps/vans/7", {"driver": "Ann", "oil": "low"})
    device("sync")
    node.call("PATCH", "/v1/maps/vans/7", {"driver": "Bob"})
    node.stop()
    device("edit")
    node.start().wait_until_ready()
    device("sync")
    assert node.call("GET", "/v1/maps/vans/7").json() == {"driver": "Bob", "oil": "full"}
