"""Steps that the tests of hubs and leaves share."""

import shutil
import subprocess

from .nodes import ENVIRONMENT, retry
from .tools import faketime_library


def invite(hub, *flags):
    return hub.run("cluster", "invite", "--leaf", *flags).split()[0]


def own_token(shop):
    return (shop.data / "setup/token").read_text().strip()


def keys(node, collection="kv"):
    return [item["key"] for item in node.call("GET", f"/v1/{collection}").json()["items"]]


def converge(*nodes):
    for node in nodes:
        retry(
            "convergence", lambda node=node: node.call("GET", "/v1/cluster/convergence?wait=5s"), 60
        )


def tombstones(node):
    collection = node.status()["collection"]
    return collection["garbage"] + collection["remembered"]


def count(node, counter):
    return node.call("GET", f"/v1/counters/{counter}").json()["value"]


def restore(hub, backup):
    hub.stop()
    shutil.rmtree(hub.data)
    secret = hub.settings["cluster_secret_file"]
    command = [hub.program, "restore", backup, "--data", hub.data, "--secret-file", secret]
    subprocess.run(command, check=True, env=ENVIRONMENT)
    hub.start(env=ENVIRONMENT)


def member(node, name):
    return next(member for member in node.status()["members"] if member["name"] == name)


def restart_with_clock(node, offset_s):
    """Restarts a node with a wrong time of day. Returns a function that sets another offset."""
    file = node.log.with_suffix(".clock")

    def move(offset_s):
        file.with_suffix(".new").write_text(f"{offset_s:+}")
        file.with_suffix(".new").replace(file)

    move(offset_s)
    node.kill()
    faketime = {"FAKETIME_NO_CACHE": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
    faketime |= {"LD_PRELOAD": faketime_library(), "FAKETIME_TIMESTAMP_FILE": file}
    node.start(env=ENVIRONMENT | faketime)
    return move
