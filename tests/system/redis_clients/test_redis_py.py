"""The commands of docs/interfaces/redis.md with redis-py."""

import re
import time

import pytest
from redis import Redis, ResponseError

from support.nodes import DevCluster, eventually


@pytest.fixture(scope="module")
def urls(program, tmp_path_factory):
    """Two nodes that the tests share. Each test uses its own keys."""
    with DevCluster(program, tmp_path_factory.mktemp("dev"), 2) as dev:
        yield dev.redis_urls


@pytest.fixture(params=[2, 3], ids=["RESP2", "RESP3"])
def client(request, urls):
    with Redis.from_url(urls[0], protocol=request.param, decode_responses=True) as client:
        yield client


def words(reply):
    return " ".join(map(words, reply)) if isinstance(reply, list) else str(reply)


def test_each_command_of_the_tour_gets_its_reply(urls, tour):
    client = Redis.from_url(urls[0], protocol=2, decode_responses=True)
    client.response_callbacks.clear()
    for command, pattern in tour:
        reply = words(client.execute_command(*command.split()))
        assert re.fullmatch(pattern, reply, re.DOTALL), command


def test_the_node_describes_itself_and_the_connection(client):
    assert client.ping()
    assert client.echo("a") == "a"
    assert client.client_setname("tester")
    assert client.client_getname() == "tester"
    assert client.info()["loading"] == 0
    assert client.config_get("save") == {"save": ""}
    assert abs(client.time()[0] - time.time()) < 60


def test_strings_can_be_written_read_and_deleted(client):
    assert client.set("a", "1")
    assert client.get("a") == "1"
    assert client.get("none") is None
    assert client.mset({"b": "2", "c": "3"})
    assert client.mget("a", "b", "none") == ["1", "2", None]
    assert client.append("a", "0") == 2
    assert client.strlen("a") == 2
    assert client.type("a") == "string"
    assert client.exists("a", "b", "none") == 2
    assert client.delete("b", "none") == 1
    assert client.unlink("c") == 1
    assert client.set("a", "x", get=True) == "10"
    assert client.getdel("a") == "x"


def test_a_ttl_can_be_set_read_and_removed(client):
    # A TTL may fall by the time that the requests take, which is long on a busy machine.
    def remaining_s():
        return deadline - time.time() - 0.002

    deadline = time.time() + 100
    assert client.setex("t", 100, "x")
    assert 100 >= client.ttl("t") >= round(remaining_s())
    assert 100_000 >= client.pttl("t") >= 1000 * remaining_s()
    assert client.getex("t", persist=True) == "x"
    assert client.ttl("t") == -1
    assert client.expire("t", 50)
    assert client.persist("t")

    deadline = time.time() + 50
    assert client.pexpire("t", 50_000)
    assert 50 >= client.ttl("t") >= round(remaining_s())

    deadline = int(time.time()) + 20
    assert client.expireat("t", deadline)
    assert 20 >= client.ttl("t") >= round(remaining_s())


def test_set_obeys_nx_and_xx(client):
    client.delete("x")
    assert client.set("x", "1", xx=True) is None
    assert client.set("x", "1", nx=True)
    assert client.set("x", "2", nx=True) is None


def test_a_counter_goes_up_and_down(client):
    client.delete("n")
    assert client.incr("n") == 1
    assert client.incrby("n", 4) == 5
    assert client.decr("n", 2) == 3


def test_the_fields_of_a_hash_can_be_changed_and_listed(client):
    client.delete("hash")
    assert client.hset("hash", mapping={"a": "1", "b": "2"}) == 2
    assert client.hget("hash", "a") == "1"
    assert client.hgetall("hash") == {"a": "1", "b": "2"}
    assert client.hmget("hash", "a", "none") == ["1", None]
    assert client.hincrby("hash", "a", 2) == 3
    assert client.hdel("hash", "a") == 1
    assert client.hlen("hash") == 1
    assert client.hexists("hash", "b")
    assert client.hkeys("hash") == ["b"]
    assert client.hvals("hash") == ["2"]
    assert dict(client.hscan_iter("hash")) == {"b": "2"}
    with pytest.raises(ResponseError, match="wrong kind of value"):
        client.get("hash")


def test_the_members_of_a_set_can_be_changed_and_listed(client):
    client.delete("set")
    assert client.sadd("set", "a", "b") == 2
    assert client.srem("set", "b") == 1
    assert client.smembers("set") == {"a"}
    assert client.sismember("set", "a")
    assert client.smismember("set", ["a", "b"]) == [1, 0]
    assert client.scard("set") == 1
    assert list(client.sscan_iter("set")) == ["a"]


def test_a_scan_finds_every_key(client):
    for number in range(50):
        client.set(f"scan:{number}", number)
    assert len(set(client.scan_iter("scan:*", count=7))) == 50
    assert len(client.keys("scan:*")) == 50
    assert client.dbsize() >= 50


def test_a_transaction_reads_its_own_writes(client):
    with client.pipeline(transaction=True) as pipeline:
        assert pipeline.set("p", "1").get("p").append("p", "2").execute() == [True, "1", 2]


def test_every_write_of_a_long_pipeline_succeeds(client):
    with client.pipeline(transaction=False) as pipeline:
        for number in range(5_000):
            pipeline.set(f"many:{number % 100}", number)
        assert all(pipeline.execute())


def test_an_unsupported_command_is_refused_with_a_reason(client):
    with pytest.raises(ResponseError, match="grapevine lock"):
        client.set("lock", "me", nx=True, ex=10)
    with pytest.raises(ResponseError, match="^UNSUPPORTED scripts"):
        client.eval("return 1", 0)
    with pytest.raises(ResponseError, match="not supported"):
        client.execute_command("WATCH", "a")
    with pytest.raises(ResponseError, match="unknown command"):
        client.lpush("list", "a")


def test_a_message_reaches_a_subscriber_on_another_node(urls):
    publisher, other = (Redis.from_url(url, decode_responses=True) for url in urls)
    message_types = set()

    def publish_and_receive():
        publisher.publish("news", "hello")
        if message := subscriber.get_message(timeout=0.2):
            assert message["data"] == "hello"
            message_types.add(message["type"])
        return message_types

    def channels():
        subscriber.get_message(timeout=0.2)
        return subscriber.channels

    with other.pubsub(ignore_subscribe_messages=True) as subscriber:
        subscriber.subscribe("news")
        subscriber.psubscribe("n*s")
        eventually(publish_and_receive, {"message", "pmessage"})
        subscriber.unsubscribe()
        eventually(channels, {})
