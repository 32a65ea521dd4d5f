"""The Python client against real nodes."""

import re
import socket
import ssl
import time
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest

from grapevine import BatchError, Client, GrapevineError, LeaseLost, edit_group
from support.https import serve_https
from support.tools import ROOT

pytestmark = pytest.mark.timeout(120, func_only=True)


def fails(kind, may_have_happened=False):
    expected = (kind, may_have_happened)
    return pytest.raises(
        GrapevineError, check=lambda error: (error.kind, error.may_have_happened) == expected
    )


def test_a_token_goes_to_another_machine_only_over_tls_or_by_an_option():
    for node in ["hub.example:7801", "http://10.8.0.1", "http://localhost.example"]:
        with pytest.raises(ValueError, match="allow_plaintext"):
            Client("localhost:7801", node, token="secret")
        Client(node, token="secret", allow_plaintext=True).close()
        Client(node).close()
    Client("https://hub.example", "127.0.0.1:7801", "[::1]:7801", token="secret").close()


def test_only_https_loads_certificates_and_a_failover_verifies_them(program, tmp_path, monkeypatch):
    monkeypatch.setattr("grapevine._sync.transport._ROUND_PAUSES_S", [0])
    with serve_https(program, tmp_path) as url, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        nodes = [f"127.0.0.1:{closed.getsockname()[1]}", url]
        with pytest.raises(GrapevineError, match="CERTIFICATE_VERIFY_FAILED"):
            Client(*nodes).request("GET", "/")
        assert Client(*nodes, ca=tmp_path / "cert.pem").request("GET", "/").is_success
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "cert.pem"))
        assert Client(*nodes).request("GET", "/").is_success

        monkeypatch.delattr(ssl, "create_default_context")
        with pytest.raises(httpx.ConnectError, match="CERTIFICATE_VERIFY_FAILED"):
            Client(nodes[0])._transport.http.get(url)


def test_no_error_shows_the_password_in_an_address():
    for password in ["hunter2", "hunter/2", "77/hunter"]:
        with pytest.raises(ValueError, match="use token") as refusal:
            Client(f"https://ann:{password}@hub.example")
        assert "hunter" not in str(refusal.value)


def test_the_examples_of_the_readme_run(nodes, capsys):
    readme = (ROOT / "clients/python/README.md").read_text()
    for code in re.findall(r"```python\n(.*?)```", readme, re.S):
        exec(re.sub(r"localhost:780(\d)", lambda port: nodes[int(port[1]) - 1], code), {})
    assert (
        capsys.readouterr().out == "greeting b'hello'\n['receipts/17']\njobs/1\n{'state': 'done'}\n"
    )


@pytest.mark.parametrize("key", ["a//b %2F?é#", "a/../b", "a.b"])
def test_keys_and_values_arrive_unchanged(client, key):
    for value in [b"", b"\0\xff"]:
        client.kv.put(key, value)
        assert client.kv.get(key) == value
    assert list(client.kv.keys(key)) == [key]
    client.kv.delete(key)
    assert client.kv.get(key) is None


def test_contacts_maps_and_counters_can_be_changed_and_deleted(client):
    for collection in [client.contacts, client.maps]:
        collection.put("eva", {"name": "Eva"})
        collection.patch("eva", {"title": "Pilot"})
        assert collection.get("eva").items() >= {("name", "Eva"), ("title", "Pilot")}
        collection.delete("eva")
        assert collection.get("eva") is None
    for _ in range(2):
        assert client.counters.increment("stock", -3, idempotency_key="order") == -3
    client.counters.delete("stock")
    assert client.counters.get("stock") == 0


def test_an_initial_lifetime_is_set_only_by_the_first_count(nodes):
    client = Client(nodes[0])

    def deadline():
        return httpx.get(f"{nodes[0]}/v1/counters/window").json().get("expires_at")

    client.counters.increment("window", initial_ttl="1h")
    first = deadline()
    client.counters.increment("window", initial_ttl="2h")
    assert first and deadline() == first
    client.counters.expire("window", "none")
    assert deadline() is None


def test_a_set_is_replaced_and_a_topic_is_deleted(client):
    client.sets.add("shift", "ada")
    client.sets.put("shift", "eva")
    assert list(client.sets.members("shift")) == ["eva"]
    client.topics.post("draft", author="ada", body="hello")
    client.topics.delete("draft")
    assert not list(client.topics.messages("draft"))


def responses_of(client):
    responses = []
    client._transport.http.event_hooks["response"].append(responses.append)
    return responses


def test_a_list_has_a_small_first_page_and_then_large_ones(client):
    members = [str(number) for number in range(300)]
    client.sets.add("many", *members)
    responses = responses_of(client)
    assert set(client.sets.members("many")) == set(members)
    assert [len(response.json()["items"]) for response in responses] == [100, 200]


def test_a_write_of_a_map_does_not_download_the_map(client):
    responses = responses_of(client)
    client.maps.put("minimal", {"a": 1})
    client.maps.patch("minimal", {"b": 2})
    client.maps.expire("minimal", "1h")
    assert [response.content for response in responses] == [b""] * 3
    write = {"collection": "maps", "op": "patch", "key": "minimal", "patch": {"c": 3}}
    assert "value" not in client.batch([write], minimal=True)[0]
    assert client.batch([write])[0]["value"] == {"a": 1, "b": 2, "c": 3}


@pytest.mark.parametrize(
    ("name", "write"),
    [
        ("counters", {"op": "increment"}),
        ("kv", {"op": "put", "text": "a"}),
        ("maps", {"op": "put", "fields": {"a": 1}}),
        ("sets", {"op": "put", "members": ["a"]}),
        ("topics", {"op": "post", "message": {"author": "ada", "body": "a"}}),
    ],
)
def test_each_collection_lists_what_a_batch_wrote(client, name, write):
    keys = [f"page-{number:03}" for number in range(120)]
    results = client.batch({"collection": name, "key": key, **write} for key in [*keys, "pages"])
    assert len(results) == 121
    assert list(getattr(client, name).keys("page-")) == keys


def test_a_failed_write_of_a_batch_raises_and_the_others_happen(client):
    put = {"collection": "kv", "op": "put", "text": "a", "if_none_match": "*"}
    with pytest.raises(BatchError, match=r"writes\[1\]") as failure:
        client.batch({**put, "key": key} for key in ["new/1", "new/1", "new/2"])
    assert failure.value.results[1]["status"] == 412
    assert [item["text"] for item in client.kv.list("new/", values=True)] == ["a", "a"]
    assert client.batch([]) == []


def test_a_batch_is_repeated_only_if_that_is_safe(client, nodes, proxy):
    proxy.mode = "drop"
    count = {"collection": "counters", "op": "increment", "key": "batch"}
    put = {"collection": "kv", "op": "put", "key": "batch", "text": "a"}
    add = {"collection": "sets", "op": "patch", "key": "batch", "patch": {"add": ["a"]}}
    for writes in [[count], [put, add]]:
        Client(proxy.url, nodes[0]).batch(writes)
    for write in [count, put | {"if_match": "*"}, add | {"patch": {"remove": ["a"]}}]:
        with fails("unreachable", may_have_happened=True):
            Client(proxy.url, nodes[0]).batch([put, write])
    assert client.counters.get("batch") == 2


def test_a_group_is_stored_whole_and_once_although_a_response_is_lost(nodes, proxy):
    till = Client(nodes[0])
    count = {"collection": "counters", "op": "increment", "key": "till/tea", "by": -2}
    receipt = {"collection": "maps", "op": "put", "key": "till/1", "fields": {"tip": None}}
    proxy.mode = "drop"
    results = Client(proxy.url, nodes[0]).merge(edit_group([count, receipt]))
    assert [result["status"] for result in results] == ["already_there"] * 2
    with pytest.raises(BatchError, match="at least one field"):
        till.merge(edit_group([count, receipt | {"fields": {}}]))
    assert (till.counters.get("till/tea"), till.maps.get("till/1")) == (-2, {"tip": None})


def test_the_changes_continue_from_a_position(client):
    put = {"collection": "maps", "op": "put", "fields": {"team": "red"}}
    client.batch({**put, "key": f"since/{number}"} for number in range(150))
    query = {"prefix": "since/", "where": {"team": {"in": ["red", "blue"]}}}
    pages = list(client.changes(**query))
    assert sum(len(page["items"]) for page in pages) == 150
    client.maps.patch("since/7", {"team": "green"})
    pages = client.changes(**query, since=pages[-1]["token"])
    changes = [change for page in pages for change in page["items"]]
    assert [change["key"] for change in changes if change.get("left")] == ["since/7"]
    assert len(changes) < 150


def test_maps_are_found_and_counted_by_their_fields(client):
    for floor in range(4):
        client.maps.put(f"rooms/{floor}", {"site": {"floor": floor}})
    where = {"site.floor": {"gte": 2}}
    found = client.maps.list("rooms/", where=where, descending=True)
    assert [room["key"] for room in found] == ["rooms/3", "rooms/2"]
    assert client.maps.count("rooms/", where=where) == 2
    assert client.maps.count("rooms/", invalid=True) == 0


def test_conflicts_are_listed_chosen_and_dismissed(client, nodes, dev, control):
    client.maps.put("note/deleted", {"text": "old"})
    dev.converge()
    control("cut", "node-3")
    for writer, text in [(client, "first"), (Client(nodes[2]), "second")]:
        for key in ["note/both", "note/deleted", "other"]:
            writer.maps.patch(key, {"text": text})
    client.maps.delete("note/deleted")
    dev.control("heal", "node-3")
    dev.converge()
    both, deleted = client.maps.conflicts(prefix="note/")
    assert list(client.maps.conflicts("note/both")) == [both]
    client.maps.choose(both["key"], both["id"])
    client.maps.dismiss(deleted["key"], deleted["id"])
    assert [item["fields"] for item in client.maps.list("note/")] == [{"text": "first"}]
    assert [conflict["key"] for conflict in client.maps.conflicts()] == ["other"]


def test_a_write_whose_response_is_lost_takes_effect_once(client, nodes, proxy):
    proxy.mode = "drop"
    assert Client(proxy.url, nodes[0]).counters.increment("once") == 1
    Client(proxy.url, nodes[0]).contacts.create({"name": "Once"})
    Client(proxy.url, nodes[0]).topics.post("once", author="ada", body="hello")
    assert len(list(client.contacts.list("Once"))) == len(list(client.topics.messages("once"))) == 1


def test_an_unsafe_write_is_repeated_only_if_it_was_not_sent(client, nodes, proxy):
    client.sets.add("crew", "ada", "eva")
    proxy.mode = "drop"
    with fails("unreachable", may_have_happened=True):
        Client(proxy.url, nodes[0]).sets.remove("crew", "ada")
    assert client.sets.contains("crew", "eva")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        Client(f"127.0.0.1:{closed.getsockname()[1]}", nodes[0]).sets.remove("crew", "eva")
    assert not client.sets.contains("crew", "eva")


def test_a_404_of_a_proxy_is_not_a_missing_key(client, proxy):
    client.kv.put("present", "yes")
    assert Client(proxy.url.replace("gv", "wrong"), proxy.url).kv.get("present") == b"yes"


def test_a_lease_is_renewed_past_a_hanging_node_and_fences_its_keys(client, nodes, proxy):
    with Client(proxy.url, *nodes).lease("a/é", ttl=3) as first:
        first.kv.put("fenced", "first")
        proxy.mode = "hang"
        first.sleep(3.5)
        proxy.mode = "forward"
        with fails("lease-not-held"), client.lease("a/é", wait=False):
            pass
    with fails("lease-not-held"):
        client.kv.put("fenced", "other")
    with client.lease("a/é", wait=False) as second:
        assert second.token > first.token and second.kv.get("fenced") == b"first"
        with pytest.raises(LeaseLost):
            first.kv.put("fenced", "late")


def test_a_holder_without_responses_stops(proxy):
    with pytest.raises(LeaseLost), Client(proxy.url).lease("silent", ttl=3) as lease:
        proxy.mode = "hang"
        with pytest.raises(LeaseLost):
            lease.sleep(10)
        proxy.mode = "forward"


def test_a_holder_without_responses_stops_before_its_lease_ends(proxy, monkeypatch):
    read = time.clock_gettime
    with pytest.raises(LeaseLost), Client(proxy.url).lease("early", ttl=3600) as lease:
        proxy.mode = "hang"
        monkeypatch.setattr(time, "clock_gettime", lambda clock: read(clock) + 3000)
        with pytest.raises(LeaseLost):
            lease.sleep(60)
        proxy.mode = "forward"


def test_a_holder_stops_when_its_machine_wakes_up_after_the_end_of_the_lease(client, monkeypatch):
    read = time.clock_gettime

    def read_after_suspension(clock):
        return read(clock) + (3600 if clock == time.CLOCK_BOOTTIME else 0)

    with pytest.raises(LeaseLost), client.lease("suspended", ttl=3600):
        monkeypatch.setattr(time, "clock_gettime", read_after_suspension)


def test_each_thread_reads_its_own_writes_or_gets_an_error(nodes, proxy, control):
    control("cut", "node-3")
    client = Client(proxy.url, nodes[2])
    client.kv.put("mine", "yes")
    proxy.mode = "drop"
    with ThreadPoolExecutor() as pool:
        pool.submit(client.kv.put, "theirs", "yes").result()
        assert pool.submit(client.kv.get, "mine").result() is None
    with fails("behind"):
        client.kv.get("mine")
    client.session = None
    assert client.kv.get("mine") is None


def test_feeds_continue_on_another_node_without_a_gap(client, nodes, control):
    reader = Client(nodes[2], nodes[0])
    with reader.watch("kv", prefix="feed") as changes, reader.topics.follow("feed") as messages:
        control("stop", "node-3")
        client.kv.put("feed", "missed")
        client.topics.post("feed", author="ada", body="two\u2028lines")
        assert next(changes)["key"] == "feed"
        assert next(messages)["body"] == "two\u2028lines"
    assert list(changes) == []
