"""nginx with the configuration in deploy/nginx, for the system tests and the benchmarks."""

import contextlib
import subprocess
from pathlib import Path

from .nodes import Connection, free_ports, retry

CONFIGURATION = Path(__file__).resolve().parents[3] / "deploy/nginx/grapevine.conf"
TEMPORARY_FILES = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]


class Nginx:
    """Runs in front of three addresses during a `with` block."""

    def __init__(self, directory, addresses, configuration=CONFIGURATION):
        directory.mkdir()
        self.directory, self.log = directory, directory / "error.log"
        # Other tests take their ports on 127.0.0.1.
        self.http = f"127.0.0.80:{free_ports(1, '127.0.0.80')[0]}"
        server = configuration.read_text().replace("listen 8080;", f"listen {self.http};")
        for name, address in zip(["one", "two", "three"], addresses, strict=True):
            server = server.replace(f" {name}:7801 ", f" {address} ")
        paths = "".join(f"{kind}_temp_path {kind};" for kind in TEMPORARY_FILES)
        (directory / "nginx.conf").write_text(
            "daemon off; master_process off; pid nginx.pid; error_log error.log warn;\n"
            f"events {{ worker_connections 1024; }} http {{ access_log off; {paths}\n{server}}}"
        )

    def __enter__(self):
        command = ["nginx", "-p", self.directory, "-e", self.log, "-c", "nginx.conf"]
        self.process = subprocess.Popen(command)
        try:
            retry("the start of nginx", lambda: self.send("GET", "/gv"), 60)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def connect(self, source="127.0.0.1", **options):
        """Returns a `Connection` from the address `source`."""
        connection = Connection(self.http, **options)
        connection.source_address = (source, 0)
        return connection

    def send(self, *request):
        with contextlib.closing(self.connect()) as connection:
            return connection.fetch(*request)

    def disabled_count(self):
        """Returns how often nginx has taken a node for dead."""
        return self.log.read_text().count("upstream server temporarily disabled")
