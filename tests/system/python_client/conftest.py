"""Nodes for the Python client, and the client installed as a user gets it."""

import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Event, Thread

import httpx
import pytest

from grapevine import Client
from support.nodes import DevCluster
from support.tools import ROOT, run


@pytest.fixture(scope="session")
def installed_client(tmp_path_factory):
    """A directory for $PYTHONPATH, in which pip has installed the wheel."""
    dist = tmp_path_factory.mktemp("dist")
    run(sys.executable, "-m", "flit_core.wheel", "--outdir", dist, cwd=ROOT / "clients/python")
    (wheel,) = dist.glob("*.whl")
    target = tmp_path_factory.mktemp("site-packages")
    flags = ["--no-deps", "--no-index", "--target", target]
    run(sys.executable, "-m", "pip", "install", *flags, wheel)
    return target


@pytest.fixture(scope="module")
def dev(program, tmp_path_factory):
    with DevCluster(program, tmp_path_factory.mktemp("dev"), 3, "--token-wait-ms=200") as dev:
        yield dev


@pytest.fixture
def nodes(dev):
    return dev.http_urls


@pytest.fixture
def control(dev):
    """A function that cuts off or stops a node until the test ends."""
    undo = []

    def control(action, name):
        dev.control(action, name)
        undo.append(({"cut": "heal", "stop": "start"}[action], name))

    yield control
    for action, name in undo:
        dev.control(action, name)
    dev.converge()


@pytest.fixture
def client(nodes):
    with Client(*nodes) as client:
        yield client


@pytest.fixture
def proxy(nodes):
    """The first node under the path /gv. Its `mode` can `drop` responses, or `hang`."""

    class Handler(BaseHTTPRequestHandler):
        def forward(self):
            if server.mode == "hang":
                return server.resume.wait()
            if not self.path.startswith("/gv/"):
                return self.send_error(404)
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            url, headers = nodes[0] + self.path[3:], self.headers.items()
            response = http.request(self.command, url, headers=headers, content=body)
            if server.mode != "drop":
                self.send_response_only(response.status_code)
                for header in response.headers.items():
                    self.send_header(*header)
                self.end_headers()
                self.wfile.write(response.content)

        do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = forward

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server, httpx.Client() as http:
        server.mode, server.resume = "forward", Event()
        server.url = f"127.0.0.1:{server.server_port}/gv/"
        Thread(target=server.serve_forever, args=[0.02]).start()
        yield server
        server.resume.set()
        server.shutdown()
