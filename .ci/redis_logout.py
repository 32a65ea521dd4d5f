"""Checks the table of session libraries in docs/redis.md: redis_logout.py GRAPEVINE DIRECTORY

While two nodes are partitioned, a visitor logs out on one. Later, a request with the same cookie
reaches the other. The session returns if the library has written it again.
"""

import json
import subprocess
import sys
from functools import partial
from pathlib import Path

import django
import flask
from django.conf import settings
from django.contrib.sessions.middleware import SessionMiddleware
from django.http import HttpResponse
from django.test import RequestFactory, override_settings
from flask_session import Session
from redis import Redis

sys.dont_write_bytecode = True
from nodes import Node, retry


def flask_request(options, url, action, cookie):
    """Like the next two functions, it makes one request, and returns the user and the cookie."""
    app = flask.Flask(__name__)
    app.config.update(SESSION_TYPE="redis", SESSION_REDIS=Redis.from_url(url), **options)
    Session(app)

    @app.get("/")
    def view():
        if action == "login":
            flask.session["user"] = "ada"
        elif action == "logout":
            flask.session.clear()
        return flask.session.get("user", "nobody")

    response = app.test_client(use_cookies=False).get("/", headers={"Cookie": cookie})
    return response.text, response.headers.get("Set-Cookie", "")


def django_request(options, url, action, cookie):
    def view(request):
        if action == "login":
            request.session["user"] = "ada"
        elif action == "logout":
            request.session.flush()
        return HttpResponse(request.session.get("user", "nobody"))

    cache = {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": url}
    with override_settings(CACHES={"default": cache}, **options):
        response = SessionMiddleware(view)(RequestFactory().get("/", HTTP_COOKIE=cookie))
    return response.text, response.cookies.output(header="").strip()


def express_request(process, *request):
    print(json.dumps(request), file=process.stdin, flush=True)
    return json.loads(process.stdout.readline())


def check(home, ship, cases):
    def visit(node, action, cookies):
        url = f"redis://{node.redis}"
        return [send(it, url, action, cookie) for (_, send, it, _), cookie in zip(cases, cookies)]

    def join(node, seed):
        node.settings["seed"] = seed.peer
        node.start()
        for it in (node, seed):
            retry("the meeting", lambda: len(it.alive()) == 2)
            retry("equal data", lambda: it.call("GET", "/v1/cluster/convergence?wait=5s"))

    cookies = [it.split(";")[0] for _, it in visit(home.start(), "login", [""] * len(cases))]
    join(ship, home)
    # Only one node runs at a time, so neither hears of the other.
    ship.kill()
    visit(home, "logout", cookies)
    assert {user for user, _ in visit(home, "read", cookies)} == {"nobody"}
    home.kill()
    assert {user for user, _ in visit(ship.start(), "read", cookies)} == {"ada"}
    join(home, ship)
    results = zip(cases, visit(home, "read", cookies), visit(ship, "read", cookies))
    for (name, _, options, is_undone), (here, _), (there, _) in results:
        assert here == there == ("ada" if is_undone else "nobody"), (name, options, here, there)
        print(f"{name} {options or 'by default'}: the logout {'is undone' if is_undone else 'stays'}")


def main(program, directory):
    engine = "django.contrib.sessions.backends.cache"
    settings.configure(SESSION_ENGINE=engine, SECRET_KEY="only for this test")
    django.setup()
    flags = {"cluster": "logout", "redis": "127.0.0.1:0", "redis_allow_set_nx_ttl": "true"}
    nodes = [Node(program, directory, name, **flags) for name in ("home", "ship")]
    command = ["node", Path(__file__).with_suffix(".cjs")]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as it:
        express = partial(express_request, it)
        cases = [
            ("Flask-Session", flask_request, {}, True),
            ("Flask-Session", flask_request, {"SESSION_REFRESH_EACH_REQUEST": False}, False),
            ("Django", django_request, {}, False),
            ("Django", django_request, {"SESSION_SAVE_EVERY_REQUEST": True}, True),
            ("express-session", express, {}, True),
            ("express-session", express, {"resave": False, "rolling": True}, False),
        ]
        try:
            check(*nodes, cases)
        finally:
            for node in nodes:
                node.kill()


main(*sys.argv[1:])
