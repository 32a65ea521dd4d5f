"""Machines for the commands of the guides: each has a network, a host name and a home directory.

The caller must be root, in network and mount namespaces of its own, with a bridge named `switch`.
`scratch` has the program.
"""

import contextlib
import os
import signal
import subprocess

from .sandbox import PATH, shell

READY = "curl -fs --retry 60 --retry-delay 1 --retry-connrefused http://127.0.0.1:7801/readyz"


class Host:
    """A network namespace with a directory."""

    def __init__(self, scratch, name, ip):
        self.name = name
        self.home = scratch / name
        self.home.mkdir()
        self.shells = []
        self.environment = {"PATH": f"{scratch}:{PATH}", "HOME": str(self.home)}
        self.namespaces = [f"--{kind}={self.home / kind}" for kind in ("net", "uts")]
        shell(f"touch net uts; unshare {' '.join(self.namespaces)} hostname {name}", cwd=self.home)
        self.run(f"""ip link add eth0 type veth peer name {name} netns {os.getpid()}
            ip address add {ip}/24 dev eth0
            ip link set lo up; ip link set eth0 up""")
        shell(f"ip link set dev {name} master switch up")

    def run(self, script):
        """Runs a script that must succeed, and returns its output. Its jobs run until `kill`."""
        output = self.home / f"{len(self.shells)}.out"
        with output.open("w") as file:
            process = subprocess.Popen(
                ["nsenter", *self.namespaces, "sh", "-ec", script],
                cwd=self.home,
                env=self.environment,
                stdout=file,
                start_new_session=True,
            )
        self.shells.append(process)
        assert process.wait() == 0, f"on {self.name}, this failed: {script}\n{output.read_text()}"
        return output.read_text()

    def read(self, name):
        path = self.home / name
        return path.read_text() if path.exists() else ""

    def kill(self):
        while self.shells:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.shells.pop().pid, signal.SIGKILL)
