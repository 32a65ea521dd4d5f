"""A web server with TLS, for the tests of certificates."""

import contextlib
import functools
import http.server
import ssl
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

from .nodes import ENVIRONMENT


@contextlib.contextmanager
def serve_https(program: Path, directory: Path) -> Iterator[str]:
    """Serves the files of a directory with a new certificate, and yields the URL."""
    subprocess.run([program, "cert", "new"], cwd=directory, check=True, env=ENVIRONMENT)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(directory / "cert.pem", directory / "key.pem")
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=directory)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        yield f"https://localhost:{server.server_port}"
        server.shutdown()
