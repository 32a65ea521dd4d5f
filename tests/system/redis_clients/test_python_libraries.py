"""The Python libraries of docs/interfaces/redis.md. Each writes and reads on two nodes."""

import re
import sys

import pytest
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import caches
from django.test import override_settings
from django_redis.cache import RedisCache
from flask import Flask
from flask_caching import Cache
from redis import Redis

from support.nodes import DevCluster, eventually
from support.tools import ROOT, run


@pytest.fixture
def urls(program, tmp_path):
    """Two nodes that allow the commands which the libraries need and a node refuses by default."""
    flags = ["--redis-allow-flush", "--redis-allow-set-nx-ttl"]
    with DevCluster(program, tmp_path, 2, *flags) as dev:
        yield dev.redis_urls


@pytest.fixture
def django_caches(django_settings, urls):
    backend = "django.core.cache.backends.redis.RedisCache"
    here, there = ({"BACKEND": backend, "LOCATION": url} for url in urls)
    with override_settings(CACHES={"default": here, "there": there}):
        yield caches["default"], caches["there"]


def test_two_nodes_share_a_django_cache(django_caches):
    here, there = django_caches
    assert here.add("greeting", {"text": "hello"}, 100)
    assert not here.add("greeting", "other", 100)
    eventually(lambda: there.get("greeting"), {"text": "hello"})
    assert not there.add("greeting", "other")
    assert there.touch("greeting", 200)
    assert there.touch("greeting", None)
    here.set_many({"a": 1, "b": [2]}, 100)
    eventually(lambda: there.get_many(["a", "b", "none"]), {"a": 1, "b": [2]})
    assert there.incr("a", 4) == 5
    assert there.get_or_set("c", "new") == "new"
    eventually(lambda: (here.get("a"), here.has_key("c")), (5, True))
    here.delete_many(["a", "b"])
    eventually(lambda: there.get_many(["a", "b"]), {})
    here.clear()
    eventually(lambda: there.get_many(["greeting", "c"]), {})


def test_two_nodes_share_django_sessions(django_caches):
    def session(alias, key=None):
        with override_settings(SESSION_CACHE_ALIAS=alias):
            return SessionStore(key)

    first = session("default")
    first["user"] = "ada"
    first.save()
    eventually(lambda: session("there", first.session_key).get("user"), "ada")
    # A login gives the session a new key, and a logout deletes it.
    second = session("there", first.session_key)
    second.cycle_key()
    keys = [first.session_key, second.session_key]
    eventually(lambda: [session("default", key).get("user") for key in keys], [None, "ada"])
    session("default", second.session_key).flush()
    eventually(lambda: session("there", second.session_key).get("user"), None)


def test_django_redis_adds_the_counts_of_both_sides_of_a_network_partition(django_settings, dev):
    here, there = (RedisCache(url, {}) for url in dev.redis_urls)
    here.set("views", 10, 100)
    eventually(lambda: there.get("views"), 10)
    dev.control("cut", "node-2")
    assert (here.incr("views", 4), here.decr("views"), there.incr("views", 2)) == (14, 13, 12)
    assert [cache.incr("new", 3, ignore_key_check=True) for cache in (here, there)] == [3, 3]
    dev.control("heal", "node-2")
    dev.converge()
    for cache in (here, there):
        assert cache.get_many(["views", "new"]) == {"views": 15, "new": 6}
        assert 0 < cache.ttl("views") <= 100
    with pytest.raises(ValueError, match="not found"):
        here.incr("missing")
    assert not here.has_key("missing")
    # The library itself adds to a number that is no integer, as it does with Redis.
    here.set("price", 1.5)
    assert here.incr("price") == 2.5


def test_two_nodes_share_a_django_redis_cache(django_settings, urls):
    here, there = (RedisCache(url, {}) for url in urls)
    assert here.add("greeting", {"text": "hello"}, 100)
    here.set_many({"a1": 1, "a2": [2]}, 100)
    eventually(lambda: there.get_many(["a1", "a2", "none"]), {"a1": 1, "a2": [2]})
    eventually(lambda: there.get("greeting"), {"text": "hello"})
    assert not there.add("greeting", "other")
    assert there.touch("greeting", 200)
    assert there.delete_pattern("a*") == 2
    eventually(lambda: here.keys("*"), ["greeting"])
    here.clear()
    eventually(lambda: there.get("greeting"), None)


def test_two_nodes_share_a_flask_cache(urls):
    def site(name, url):
        app = Flask(name)
        cache = Cache(app, config={"CACHE_TYPE": "RedisCache", "CACHE_REDIS_URL": url})
        app.add_url_rule("/", "page", cache.cached(timeout=100)(lambda: name))
        return app.test_client(), cache

    first, here = site("first", urls[0])
    second, there = site("second", urls[1])
    assert first.get("/").text == "first"
    eventually(lambda: there.has("view//"), True)
    assert second.get("/").text == "first"
    assert here.add("once", 1, 100)
    assert not here.add("once", 2, 100)
    here.set_many({"a": "1", "b": b"\xff"}, 100)
    assert here.cache.inc("n", 2) == 2
    eventually(lambda: there.get_many("once", "a", "b", "n"), [1, "1", b"\xff", 2])
    there.delete_many("a", "b")
    eventually(lambda: here.get_many("a", "b"), [None, None])
    assert there.clear()
    eventually(lambda: here.has("view//"), False)


def test_the_flask_session_example_keeps_a_session_across_nodes(dev):
    run(sys.executable, "examples/redis_sessions.py", *dev.redis_urls)


def test_the_rate_limiter_of_the_guide_counts_the_attempts_on_both_nodes(urls):
    here, there = map(Redis.from_url, urls)
    guide = (ROOT / "docs/interfaces/redis.md").read_text()
    names = {}
    exec(re.search(r"def is_allowed[^`]+", guide)[0], names)
    is_allowed = names["is_allowed"]
    assert all(is_allowed(node, "ada", 0) for node in (here, there, here, there, here))
    eventually(lambda: there.get("attempts:ada:0"), b"5")
    assert not is_allowed(there, "ada", 59)
    assert is_allowed(there, "ada", 60)
    assert 0 < there.ttl("attempts:ada:0") <= 120
