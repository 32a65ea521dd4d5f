"""A real PostgreSQL server, for the fixture `postgres`."""

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
import uuid
from pathlib import Path

from .sandbox import DEADLINE_S, until
from .tools import install_packages, run, skip


def find_programs():
    """Returns the directory of the server's programs, or None. Debian's is not on the PATH."""
    debian = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
    initdb = debian[-1] if debian else shutil.which("initdb")
    return Path(initdb).resolve().parent if initdb else None


@contextlib.contextmanager
def run_postgres():
    """Runs an empty server on a Unix socket, and yields its connection string."""
    install_packages("postgresql", unless=find_programs)
    if not (programs := find_programs()):
        skip("PostgreSQL is missing (Debian: postgresql)")
    # PostgreSQL refuses to run as root, and another user cannot enter the directories of pytest.
    with tempfile.TemporaryDirectory(prefix="postgres-") as directory:
        options = {"cwd": directory}
        if os.geteuid() == 0:
            shutil.chown(directory, "nobody")
            options["user"] = "nobody"
        flags = ["--username=postgres", "--auth=trust", "--encoding=UTF8", "--locale=C"]
        run(programs / "initdb", *flags, "--no-sync", "data", **options)
        command = [programs / "postgres", "-D", "data", "-k", directory, "-h", "", "-F"]
        server = subprocess.Popen(command, **options)
        address = f"host={directory} user=postgres"

        def is_ready():
            assert server.poll() is None, "PostgreSQL did not start"
            return run(programs / "pg_isready", "--dbname", address, check=False).returncode == 0

        try:
            until("PostgreSQL to be ready", is_ready)
            yield address
        finally:
            # After SIGTERM, the server would wait for its clients.
            server.send_signal(signal.SIGINT)
            server.wait(DEADLINE_S)


def create_database(server):
    """Returns the connection string of a new database."""
    name = f"test_{uuid.uuid4().hex}"
    run(find_programs() / "createdb", "--maintenance-db", server, name)
    return f"{server} dbname={name}"
