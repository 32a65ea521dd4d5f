"""Machines that share a network, and keep the files of Grapevine in their default places."""

import subprocess
from pathlib import Path
from typing import Self

from .nodes import Node
from .sandbox import DEADLINE_S, PATH

# The settings of a second node in one network.
FREE_PORTS = {"http": "127.0.0.1:0", "peer": "127.0.0.1:0"}


class Home:
    """The home directory of a machine. Its node does not run after the `with` block."""

    def __init__(self, program: Path, directory: Path, **variables: str) -> None:
        self.program = program
        self.directory = directory
        self.setup = directory / ".config/grapevine"
        self.data = directory / ".local/share/grapevine"
        self.node = Node(program, directory.parent, directory.name)
        # Without `GRAPEVINE_DATA`, root would use the node of an installed Debian package.
        self.environment = {"PATH": PATH, "HOME": str(directory), "GRAPEVINE_DATA": str(self.data)}
        self.environment |= variables
        directory.mkdir()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.node.kill()

    def run(self, *words: str | Path) -> str:
        """Runs a command that must succeed, and returns its output. It finds the node by itself."""
        command = [self.program, *words]
        done = subprocess.run(
            command, env=self.environment, text=True, capture_output=True, timeout=DEADLINE_S
        )
        assert done.returncode == 0, f"on {self.node.name}, {words} failed: {done.stderr}"
        return done.stdout

    def serve(self, **settings: str) -> Node:
        """Starts the node with only these flags. Its requests have the token of the setup."""
        self.node.settings = settings
        self.node.start(env=self.environment)
        self.node.http = self.node.http.replace("0.0.0.0", "127.0.0.1")
        tokens = (self.setup / name for name in ("token", "admin.token"))
        self.node.token = next(file for file in tokens if file.exists()).read_text().strip()
        return self.node
