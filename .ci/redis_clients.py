"""Every command of docs/redis.md with redis-py, on two nodes of one cluster: redis_clients.py URL URL"""

import re
import sys
import time

import redis


def refused(call, part):
    try:
        call()
    except redis.ResponseError as error:
        assert part in str(error), error
    else:
        raise AssertionError(f"not refused: {part}")


def check(node):
    """The commands on one node."""
    assert node.ping() and node.echo("a") == "a"
    assert node.client_setname("tester") and node.client_getname() == "tester"
    assert node.info()["loading"] == 0 and node.config_get("save") == {"save": ""}
    assert abs(node.time()[0] - time.time()) < 60
    assert node.set("a", "1") and node.get("a") == "1" and node.get("none") is None
    assert node.mset({"b": "2", "c": "3"}) and node.mget("a", "b", "none") == ["1", "2", None]
    assert node.append("a", "0") == 2 and node.strlen("a") == 2 and node.type("a") == "string"
    assert node.exists("a", "b", "none") == 2 and node.delete("b", "none") == 1 and node.unlink("c") == 1
    assert node.set("a", "x", get=True) == "10" and node.getdel("a") == "x"
    assert node.setex("t", 100, "x") and node.ttl("t") == 100 and 99_000 < node.pttl("t") <= 100_000
    assert node.getex("t", persist=True) == "x" and node.ttl("t") == -1
    assert node.expire("t", 50) and node.persist("t") and node.pexpire("t", 50_000) and node.ttl("t") == 50
    assert node.expireat("t", int(time.time()) + 20) and 18 <= node.ttl("t") <= 20
    node.delete("x")
    assert node.set("x", "1", xx=True) is None and node.set("x", "1", nx=True) and node.set("x", "2", nx=True) is None
    node.delete("hash", "set", "n")
    assert node.incr("n") == 1 and node.incrby("n", 4) == 5 and node.decr("n", 2) == 3
    assert node.hset("hash", mapping={"a": "1", "b": "2"}) == 2 and node.hget("hash", "a") == "1"
    assert node.hgetall("hash") == {"a": "1", "b": "2"} and node.hmget("hash", "a", "none") == ["1", None]
    assert node.hincrby("hash", "a", 2) == 3 and node.hdel("hash", "a") == 1 and node.hlen("hash") == 1
    assert node.hexists("hash", "b") and node.hkeys("hash") == ["b"] and node.hvals("hash") == ["2"]
    assert dict(node.hscan_iter("hash")) == {"b": "2"}
    assert node.sadd("set", "a", "b") == 2 and node.srem("set", "b") == 1 and node.smembers("set") == {"a"}
    assert node.sismember("set", "a") and node.smismember("set", ["a", "b"]) == [1, 0] and node.scard("set") == 1
    assert list(node.sscan_iter("set")) == ["a"]
    refused(lambda: node.get("hash"), "wrong kind of value")
    for number in range(50):
        node.set(f"scan:{number}", number)
    assert len(set(node.scan_iter("scan:*", count=7))) == 50 == len(node.keys("scan:*"))
    assert node.dbsize() >= 50
    with node.pipeline(transaction=True) as pipeline:
        assert pipeline.set("p", "1").get("p").append("p", "2").execute() == [True, "1", 2]
    with node.pipeline(transaction=False) as pipeline:
        for number in range(5_000):
            pipeline.set(f"many:{number % 100}", number)
        assert all(pipeline.execute())
    refused(lambda: node.set("lock", "me", nx=True, ex=10), "grapevine lock")
    refused(lambda: node.eval("return 1", 0), "not supported")
    refused(lambda: node.execute_command("WATCH", "a"), "not supported")
    refused(lambda: node.lpush("list", "a"), "unknown command")


def words(reply):
    return " ".join(map(words, reply)) if isinstance(reply, list) else str(reply)


def tour(node):
    node.response_callbacks.clear()
    with open("tests/data/redis/tour.txt") as lines:
        for line in lines:
            command, pattern = line.strip().split(" => ")
            reply = words(node.execute_command(*command.split()))
            assert re.fullmatch(pattern, reply, re.DOTALL), (line, reply)


def main(here, there):
    tour(redis.Redis.from_url(here, protocol=2, decode_responses=True))
    for protocol in (2, 3):
        check(redis.Redis.from_url(here, protocol=protocol, decode_responses=True))
    publisher = redis.Redis.from_url(here, decode_responses=True)
    subscriber = redis.Redis.from_url(there, decode_responses=True).pubsub(ignore_subscribe_messages=True)
    subscriber.subscribe("news")
    subscriber.psubscribe("n*s")
    heard, deadline = set(), time.monotonic() + 30
    while len(heard) < 2 and time.monotonic() < deadline:
        publisher.publish("news", "hello")
        message = subscriber.get_message(timeout=0.2)
        if message:
            assert message["data"] == "hello", message
            heard.add(message["type"])
    assert heard == {"message", "pmessage"}, heard
    subscriber.unsubscribe()
    while subscriber.channels and time.monotonic() < deadline:
        subscriber.get_message(timeout=0.2)
    assert not subscriber.channels
    print(f"redis-py {redis.__version__}: every command works")


main(*sys.argv[1:])
