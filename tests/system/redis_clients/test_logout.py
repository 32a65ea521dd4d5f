"""Checks the table of session libraries in docs/interfaces/redis.md.

While two nodes are partitioned, a visitor logs out on one. Later, a request with the same cookie
reaches the other. The session returns if the library has written it again.
"""

import json
import subprocess
from functools import partial
from pathlib import Path

import flask
import pytest
from django.contrib.sessions.middleware import SessionMiddleware
from django.http import HttpResponse
from django.test import RequestFactory, override_settings
from flask_session import Session
from redis import Redis

from support.nodes import ENVIRONMENT, converge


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


@pytest.fixture
def flask_session():
    return flask_request


@pytest.fixture
def django_session(django_settings):
    return django_request


@pytest.fixture(scope="module")
def express_session(javascript_env):
    command = ["node", Path(__file__).with_name("express_request.cjs")]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, env=javascript_env, text=True, **pipes) as process:
        yield partial(express_request, process)
        process.kill()


@pytest.mark.parametrize(
    ("library", "options", "final_user"),
    [
        ("flask_session", {}, "ada"),
        ("flask_session", {"SESSION_REFRESH_EACH_REQUEST": False}, "nobody"),
        ("django_session", {}, "nobody"),
        ("django_session", {"SESSION_SAVE_EVERY_REQUEST": True}, "ada"),
        ("express_session", {}, "ada"),
        ("express_session", {"resave": False, "rolling": True}, "nobody"),
    ],
)
def test_a_logout_is_undone_only_if_the_library_writes_on_each_request(
    request, start_first, start_node, library, options, final_user
):
    send = partial(request.getfixturevalue(library), options)
    flags = {"cluster": "logout", "redis": "127.0.0.1:0", "redis_allow_set_nx_ttl": "true"}
    home = start_first("home", **flags)
    _, set_cookie = send(f"redis://{home.redis}", "login", "")
    ship = start_node("ship", seed=home.peer, **flags)
    converge(ship, home)

    def visit(node, action):
        user, _ = send(f"redis://{node.redis}", action, set_cookie.split(";")[0])
        return user

    # Only one node runs at a time, so neither hears of the other.
    ship.kill()
    visit(home, "logout")
    assert visit(home, "read") == "nobody"
    home.kill()
    # A node without its peer needs long to be ready, but it serves requests at once.
    ship.start(env=ENVIRONMENT)
    assert visit(ship, "read") == "ada"

    home = start_node("home", seed=ship.peer, **flags)
    converge(home, ship)
    assert visit(home, "read") == final_user
    assert visit(ship, "read") == final_user
