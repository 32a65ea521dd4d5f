"""A web application that keeps its sessions in Grapevine, with a library for Redis.

It runs twice, each with its own node. A visitor who comes to the other one keeps the session.
Start nodes with `grapevine dev`, and then:

    pip install flask flask-session redis
    python examples/redis_sessions.py redis://localhost:7701 redis://localhost:7702
"""

import sys
import time

from flask import Flask, session
from flask_session import Session
from redis import Redis


def application(node):
    app = Flask(__name__)
    app.config.update(SESSION_TYPE="redis", SESSION_REDIS=Redis.from_url(node))
    # By default, each request writes the session again, which can undo a logout on another node.
    app.config.update(SESSION_REFRESH_EACH_REQUEST=False)
    Session(app)

    @app.get("/visit")
    def visit():
        session["visits"] = session.get("visits", 0) + 1
        return str(session["visits"])

    return app


def main(here, there):
    visitor = application(here).test_client()
    for _ in range(3):
        visits = visitor.get("/visit").text
    print(f"{visits} visits at {here}")
    cookie = visitor.get_cookie("session").value
    value = Redis.from_url(here).get(f"session:{cookie}")
    other = Redis.from_url(there)
    deadline = time.monotonic() + 30
    while other.get(f"session:{cookie}") != value and time.monotonic() < deadline:
        time.sleep(0.01)
    moved = application(there).test_client()
    moved.set_cookie("session", cookie)
    visits = moved.get("/visit").text
    print(f"{visits} visits after the next one at {there}")
    assert visits == "4"


main(*sys.argv[1:])
