"""Django's cache and sessions, and Flask-Caching, on two nodes of one cluster: redis_libraries.py URL URL

Each library writes through one node and reads through the other. The nodes need --redis-allow-flush and
--redis-allow-set-nx-ttl.
"""

import re
import sys
import time
from importlib.metadata import version
from pathlib import Path

import django
from django.conf import settings
from flask import Flask
from flask_caching import Cache
from redis import Redis


def eventually(read, expected):
    deadline = time.monotonic() + 30
    while (found := read()) != expected:
        assert time.monotonic() < deadline, f"{found!r} instead of {expected!r}"
        time.sleep(0.01)


def django_cache(here, there):
    assert here.add("greeting", {"text": "hello"}, 100) and not here.add("greeting", "other", 100)
    eventually(lambda: there.get("greeting"), {"text": "hello"})
    assert not there.add("greeting", "other") and there.touch("greeting", 200) and there.touch("greeting", None)
    here.set_many({"a": 1, "b": [2]}, 100)
    eventually(lambda: there.get_many(["a", "b", "none"]), {"a": 1, "b": [2]})
    assert there.incr("a", 4) == 5 and there.get_or_set("c", "new") == "new"
    eventually(lambda: (here.get("a"), here.has_key("c")), (5, True))
    here.delete_many(["a", "b"])
    eventually(lambda: there.get_many(["a", "b"]), {})
    here.clear()
    eventually(lambda: there.get_many(["greeting", "c"]), {})


def django_sessions():
    from django.contrib.sessions.backends.cache import SessionStore

    def session(alias, key=None):
        settings.SESSION_CACHE_ALIAS = alias
        return SessionStore(key)

    first = session("default")
    first["user"] = "ada"
    first.save()
    key = first.session_key
    eventually(lambda: session("there", key).get("user"), "ada")
    # A login gives the session a new key, and a logout deletes it.
    second = session("there", key)
    second.cycle_key()
    eventually(lambda: [session("default", it).get("user") for it in (key, second.session_key)], [None, "ada"])
    session("default", second.session_key).flush()
    eventually(lambda: session("there", second.session_key).get("user"), None)


def flask_caching(urls):
    def site(name, url):
        app = Flask(name)
        cache = Cache(app, config={"CACHE_TYPE": "RedisCache", "CACHE_REDIS_URL": url})
        app.add_url_rule("/", "page", cache.cached(timeout=100)(lambda: name))
        return app.test_client(), cache

    (first, here), (second, there) = site("first", urls[0]), site("second", urls[1])
    assert first.get("/").text == "first"
    eventually(lambda: there.has("view//"), True)
    assert second.get("/").text == "first"
    assert here.add("once", 1, 100) and not here.add("once", 2, 100)
    here.set_many({"a": "1", "b": b"\xff"}, 100)
    assert here.cache.inc("n", 2) == 2
    eventually(lambda: there.get_many("once", "a", "b", "n"), [1, "1", b"\xff", 2])
    there.delete_many("a", "b")
    eventually(lambda: here.get_many("a", "b"), [None, None])
    assert there.clear()
    eventually(lambda: here.has("view//"), False)


def rate_limiter(here, there):
    """Runs the function of the guide."""
    guide, names = (Path(__file__).parent.parent / "docs/redis.md").read_text(), {}
    exec(re.search(r"def is_allowed[^`]+", guide)[0], names)
    is_allowed = names["is_allowed"]
    assert all(is_allowed(node, "ada", 0) for node in (here, there, here, there, here))
    eventually(lambda: there.get("attempts:ada:0"), b"5")
    assert not is_allowed(there, "ada", 59) and is_allowed(there, "ada", 60)
    assert 0 < there.ttl("attempts:ada:0") <= 120


def main(urls):
    backend = "django.core.cache.backends.redis.RedisCache"
    aliases = {alias: {"BACKEND": backend, "LOCATION": url} for alias, url in zip(("default", "there"), urls)}
    settings.configure(CACHES=aliases, SECRET_KEY="only for this test")
    django.setup()
    from django.core.cache import caches

    django_cache(caches["default"], caches["there"])
    django_sessions()
    print(f"Django {version('django')}: its cache and its sessions work")
    flask_caching(urls)
    print(f"Flask-Caching {version('flask-caching')} works")
    rate_limiter(*map(Redis.from_url, urls))
    print("the rate limiter of docs/redis.md works")


main(sys.argv[1:])
