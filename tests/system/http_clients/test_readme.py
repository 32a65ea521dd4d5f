"""Runs the three uses of the README. The comment of a command is part of its output."""

import re
import subprocess

from support.nodes import ENVIRONMENT, DevCluster, free_ports
from support.sandbox import until
from support.tools import ROOT, require


def test_the_readme_prints_what_it_says(program, tmp_path):
    require("curl", "curl")
    blocks = re.findall(r"(?s)```sh\n(.*?)```", (ROOT / "README.md").read_text())
    script = "".join(blocks[1:]).replace("\\\n", "").replace("cargo run --", str(program))
    options = {"cwd": tmp_path, "env": ENVIRONMENT | {"NO_PROXY": "*"}, "shell": True}

    def run(command):
        return subprocess.run(command, capture_output=True, text=True, check=False, **options)

    def wait_for_output(command, parts):
        until(f"{parts} from {command}", lambda: all(part in run(command).stdout for part in parts))

    dev = DevCluster(program, tmp_path, 3)
    dev.data = tmp_path / "grapevine-data"
    with dev:
        addresses = dict(zip((7801, 7802, 7803), dev.http_urls, strict=True))
        addresses[7901] = dev.peers[0]
        for port, free in zip((7804, 7904), free_ports(2), strict=True):
            addresses[port] = f"127.0.0.1:{free}"
        script = re.sub(r"(?:localhost|127.0.0.1):(\d+)", lambda at: addresses[int(at[1])], script)
        options["env"]["GRAPEVINE_NODE"] = dev.http_urls[0]
        assert script.count(" # ") == 3
        server = None
        try:
            for line in script.replace("curl", "curl --fail").splitlines():
                command, _, expected = line.partition(" # ")
                if " serve " in command:
                    server = subprocess.Popen(f"exec {command}", **options)
                elif expected:
                    wait_for_output(command, expected.split(" ... "))
                else:
                    assert run(command).returncode == 0, line
        finally:
            if server:
                server.kill()
                server.wait()
