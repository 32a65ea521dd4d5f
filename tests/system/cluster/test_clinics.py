"""A clinic is cut off for long. It loses its disk, its key or its clock, or the hubs are lost."""

import json
import re
import shlex
import shutil
import subprocess
import time
import uuid

import pytest

from support.nodes import BOOK, ENVIRONMENT, Redis, eventually, retry
from support.shops import (
    converge,
    count,
    invite,
    keys,
    member,
    own_token,
    restart_with_clock,
    restore,
    tombstones,
)

SCOPE = ["--read", "catalog/", "--write", "goma/"]
VISITS = sorted(f"goma/visit-{number}" for number in range(20))
DOSES = "goma%2Fdoses"

with_and_without_a_scope = pytest.mark.parametrize("scope", [SCOPE, []], ids=["scope", "all data"])


@pytest.fixture
def hub(start_hub):
    """Forgets deletions after a second."""
    return start_hub(remember_deletions_s=1)


@pytest.fixture
def open_clinic(hub, start_node, tmp_path):
    """A function that starts a computer of the clinic `goma`, in a directory of this name."""

    def start(scope=SCOPE, directory="goma", **settings):
        data = tmp_path / directory
        clinic = start_node("goma", join=invite(hub, "goma", *scope), data=data, **settings)
        clinic.data = data
        clinic.token = own_token(clinic)
        converge(hub, clinic)
        return clinic

    return start


def see_patients(clinic):
    for visit in VISITS:
        clinic.call("PUT", f"/v1/kv/{visit}", "seen")


def export_and_stop(clinic, hub, file):
    """Ends a time in which only the clinic ran."""
    clinic.run("bundle", "export", "-o", file)
    clinic.stop()
    hub.start(env=ENVIRONMENT)


def import_bundle(hub, file, *flags):
    return json.loads(hub.run("bundle", "import", file, "--json", *flags).splitlines()[0])


def value(node, key):
    return node.send("GET", f"/v1/kv/{key}").body.decode()


def warnings(node):
    return " ".join(node.status()["warnings"])


@with_and_without_a_scope
def test_a_hub_takes_the_export_of_a_forgotten_clinic(hub, open_clinic, tmp_path, scope):
    file = tmp_path / "export"
    clinic = open_clinic(scope)
    clinic.call("PUT", "/v1/kv/goma/deleted", "old")
    clinic.call("PUT", "/v1/maps/goma/edited", {"name": "Ada"})
    clinic.call("POST", f"/v1/counters/{DOSES}/increment", {"by": 100})
    converge(hub, clinic)
    hub.stop()
    see_patients(clinic)
    clinic.call("PATCH", "/v1/maps/goma/edited", {"age": 36})
    key = {"Idempotency-Key": str(uuid.uuid4())}
    dose = ("POST", f"/v1/counters/{DOSES}/increment", {"by": 1}, key)
    clinic.call(*dose)
    export_and_stop(clinic, hub, file)
    assert "import it first" in hub.run("cluster", "forget", "goma", "--yes")
    hub.call("DELETE", "/v1/kv/goma/deleted")
    eventually(lambda: tombstones(hub), 0, 90)

    output = hub.run("bundle", "import", file)
    assert re.search(r"kv +20 +0 +0", output) and "only its own writes" in output
    assert hub.alive() == {"hub"}
    assert hub.with_token(clinic.token).call(*dose).json()["value"] == 101
    hub.call("DELETE", f"/v1/kv/{VISITS[0]}")
    eventually(lambda: tombstones(hub), 0, 90)
    again = import_bundle(hub, file)
    assert (again["changes"], again["deferred"], again["own_writes_only"]) == (0, 0, True)

    clinic.start(env=ENVIRONMENT)
    eventually(hub.alive, {"hub", "goma"})
    converge(hub, clinic)
    for node in (hub, clinic):
        assert (keys(node), count(node, DOSES)) == (VISITS[1:], 101)
        fields = node.call("GET", "/v1/maps/goma/edited").json()
        assert fields == {"name": "Ada", "age": 36}
        assert node.status()["alarms"]["divergences"] == 0


def test_an_imported_edit_meets_a_deletion_that_only_the_hub_has_collected(
    hub, open_clinic, start_node, tmp_path
):
    file = tmp_path / "export"
    clinic = open_clinic()
    hub.stop()
    clinic.call("PUT", "/v1/kv/goma/state", "open")
    export_and_stop(clinic, hub, file)
    hub.run("cluster", "forget", "goma", "--yes")
    # A leaf with a scope remembers deletions by its own setting.
    reader = start_node("reader", join=invite(hub, "reader", "--read", "goma/"))
    reader.token = hub.token
    hub.call("PUT", "/v1/kv/goma/state", "closed")
    converge(hub, reader)
    hub.call("DELETE", "/v1/kv/goma/state")
    eventually(lambda: tombstones(hub), 0, 90)
    converge(hub, reader)
    assert reader.status()["collection"]["remembered"] > 0
    import_bundle(hub, file)
    converge(hub, reader)
    assert [value(node, "goma/state") for node in (hub, reader)] == ["open", "open"]
    assert [node.status()["alarms"]["divergences"] for node in (hub, reader)] == [0, 0]


@with_and_without_a_scope
def test_a_hub_takes_the_export_of_a_replaced_computer(hub, open_clinic, tmp_path, scope):
    file = tmp_path / "export"
    old = open_clinic(scope, "old")
    hub.stop()
    see_patients(old)
    old.call("POST", f"/v1/counters/{DOSES}/increment", {"by": 20})
    export_and_stop(old, hub, file)
    new = open_clinic([], "new")
    new.call("PUT", f"/v1/kv/{VISITS[0]}", "corrected")
    new.call("POST", f"/v1/counters/{DOSES}/increment", {"by": 1})

    assert import_bundle(hub, file)["deferred"] == 0
    converge(hub, new)
    for node in (hub, new):
        assert (keys(node), count(node, DOSES)) == (VISITS, 21)
        assert value(node, VISITS[0]) == "corrected"
    assert len(hub.status()["members"]) == 2

    hub.run("cluster", "forget", "goma", "--revoke", "--yes")
    assert "--locked-out" in hub.run("bundle", "import", file, code=1)


def test_the_export_of_a_clinic_that_is_locked_out_needs_a_flag(hub, open_clinic, tmp_path):
    file = tmp_path / "export"
    hub.run("backup", "-o", tmp_path / "backup")
    clinic = open_clinic()
    hub.stop()
    see_patients(clinic)
    export_and_stop(clinic, hub, file)
    hub.run("cluster", "forget", "goma", "--revoke", "--yes")
    assert "--locked-out" in hub.run("bundle", "import", file, code=1)
    assert keys(hub) == []
    import_bundle(hub, file, "--locked-out")
    assert (keys(hub), hub.alive()) == (VISITS, {"hub"})
    assert hub.with_token(clinic.token).send("GET", "/v1/kv").status == 401

    restore(hub, tmp_path / "backup")
    assert "does not know the key" in hub.run("bundle", "import", file, "--locked-out", code=1)


def test_an_import_takes_no_write_of_the_office_from_a_clinic(hub, open_clinic, tmp_path):
    file = tmp_path / "export"
    clinic = open_clinic()
    hub.run("backup", "-o", tmp_path / "backup")
    hub.call("PUT", "/v1/kv/catalog/aspirin", "new")
    converge(hub, clinic)
    hub.stop()
    see_patients(clinic)
    export_and_stop(clinic, hub, file)
    restore(hub, tmp_path / "backup")
    hub.run("cluster", "forget", "goma", "--yes")
    import_bundle(hub, file)
    assert keys(hub) == VISITS


@pytest.mark.parametrize("by", ["link", "link after an eviction", "stick"])
def test_a_clinic_saves_the_records_that_a_restored_hub_has_lost(hub, open_clinic, tmp_path, by):
    clinic = open_clinic([*SCOPE, "--read", "topics:news/"])
    hub.call("PUT", "/v1/kv/catalog/changed", "old")
    hub.call("PUT", "/v1/kv/catalog/same", "old")
    hub.run("backup", "-o", tmp_path / "backup")
    prices = sorted(f"catalog/price-{number}" for number in range(20))
    for key in [*prices, "catalog/changed"]:
        hub.call("PUT", f"/v1/kv/{key}", "new")
    hub.call("PUT", "/v1/maps/catalog/aspirin", {"mg": 500})
    hub.call("POST", "/v1/counters/catalog%2Fstock/increment", {"by": 7})
    hub.call("POST", "/v1/topics/news/messages", {"author": "office", "body": "rain"})
    hub.run("set", "add", "catalog/wards", "north")
    converge(hub, clinic)
    clinic.stop()
    restore(hub, tmp_path / "backup")
    hub.call("PUT", "/v1/kv/catalog/same", "later")
    if by == "link after an eviction":
        hub.run("cluster", "forget", "goma", "--yes")
    if by == "stick":
        hub.run("bundle", "export", "--for", "goma", "-o", tmp_path / "stick")
        hub.stop()
        clinic.start(env=ENVIRONMENT).run("bundle", "import", tmp_path / "stick")
        hub.start(env=ENVIRONMENT)
    else:
        clinic.start(env=ENVIRONMENT)
    eventually(lambda: keys(clinic), ["catalog/changed", "catalog/same"], 120)
    converge(hub, clinic)

    advice = retry("the advice", lambda: re.search(r"`grapevine (recover .*?)`", warnings(hub)), 60)
    assert "goma has the newest" in hub.run("cluster", "status")
    saved = clinic.data / "lost-writes"
    command = [saved if word == saved.name else word for word in shlex.split(advice[1])]
    assert "recovered: 24\noverwritten: 1\n" in hub.run(*command)
    assert "recovered: 0\noverwritten: 0\n" in hub.run(*command)
    converge(hub, clinic)
    for node in (hub, clinic):
        assert keys(node) == ["catalog/changed", *prices, "catalog/same"]
        assert [value(node, f"catalog/{key}") for key in ("changed", "same")] == ["new", "later"]
        assert count(node, "catalog%2Fstock") == 7
    shutil.rmtree(saved)
    eventually(lambda: warnings(hub), "")


def write_statuses(clinic):
    write = {"collection": "kv", "key": "goma/a", "op": "put", "text": "1"}
    now = int(time.time() * 1_000)
    edit = write | {"id": str(uuid.uuid4()), "at": now}
    requests = [
        ("PUT", "/v1/kv/goma/a", "1"),
        ("POST", f"/v1/counters/{DOSES}/increment", {"by": 1}),
        ("POST", "/v1/batch", {"writes": [write]}),
        ("POST", "/v1/merge", {"now": now, "edits": [edit]}),
    ]
    return {clinic.send(*request).status for request in requests}


@with_and_without_a_scope
def test_a_clinic_that_is_locked_out_refuses_writes_until_a_hub_accepts_it(
    hub, open_clinic, tmp_path, scope
):
    hub.run("backup", "-o", tmp_path / "before-the-join")
    clinic = open_clinic(scope, redis="127.0.0.1:0")
    # The leaf may still hear that its own access token has ended.
    clinic.token = hub.token
    hub.run("backup", "-o", tmp_path / "before-the-lock-out")
    hub.run("cluster", "forget", "goma", "--revoke", "--yes")
    eventually(lambda: "refuses writes" in warnings(clinic), True)
    hub.stop()
    clinic.kill()
    clinic.start(env=ENVIRONMENT)
    assert write_statuses(clinic) == {503}
    with pytest.raises(AssertionError, match="locked out"):
        Redis(clinic).send("SET", "goma/a", "1")
    if not scope:
        card = "BEGIN:VCARD\r\nVERSION:3.0\r\nUID:ada\r\nFN:Ada\r\nEND:VCARD\r\n"
        vcard = {"Content-Type": "text/vcard"}
        assert clinic.send("PUT", f"{BOOK}ada.vcf", card, vcard).status == 503
    assert (keys(clinic), clinic.send("GET", "/readyz").status) == ([], 503)
    clinic.run("bundle", "export", "-o", tmp_path / "export")

    restore(hub.start(env=ENVIRONMENT), tmp_path / "before-the-lock-out")
    eventually(lambda: clinic.send("PUT", "/v1/kv/goma/a", "1").status // 100, 2, 90)
    restore(hub, tmp_path / "before-the-join")
    eventually(lambda: "does not know the key" in str(clinic.status()["refused"]), True, 90)
    assert max(write_statuses(clinic)) < 300


def test_a_replaced_computer_refuses_writes_until_it_is_invited_again(hub, open_clinic):
    old = open_clinic(directory="old")
    old.stop()
    eventually(hub.alive, {"hub"})
    new = open_clinic([], "new")
    old.start(env=ENVIRONMENT)
    eventually(lambda: "refuses writes" in warnings(old), True)
    assert write_statuses(old) == {503}
    for computer in (old, new):
        computer.stop()
    eventually(hub.alive, {"hub"})
    old.settings["join"] = invite(hub, "goma")
    old.start(env=ENVIRONMENT)
    old.token = own_token(old)
    # It learns of its new token with the first sync.
    eventually(lambda: old.send("PUT", "/v1/kv/goma/a", "1").status, 204)
    eventually(lambda: keys(hub), ["goma/a"])


@with_and_without_a_scope
def test_a_clinic_shows_its_unsent_writes_after_a_restart(hub, open_clinic, scope):
    clinic = open_clinic(scope)
    # The clinic saves the first report of its hub within seconds.
    eventually((clinic.data / "confirmed-writes").exists, True)
    hub.stop()
    see_patients(clinic)
    for unsent in (20, 21):
        clinic.kill()
        clinic.start(env=ENVIRONMENT)
        assert member(clinic, "hub")["lag"] == unsent
        status = clinic.run("cluster", "status")
        assert f"{unsent} writes to send" in status and "in sync" not in status
        clinic.call("PUT", "/v1/kv/goma/state", "open")
    hub.start(env=ENVIRONMENT)
    eventually(lambda: member(clinic, "hub")["lag"], 0, 90)


@pytest.mark.parametrize(("lead_s", "wait"), [(2 * 3_600, "1 h 5"), (3 * 86_400, "2 d 23 h")])
def test_both_sides_say_when_a_clinic_with_future_times_is_back(hub, open_clinic, lead_s, wait):
    clinic = open_clinic()
    hub.stop()
    restart_with_clock(clinic, lead_s)
    see_patients(clinic)
    clinic.stop()
    hub.start(env=ENVIRONMENT)
    clinic.start(env=ENVIRONMENT)
    needs_repair = lead_s > 86_400
    for node in (hub, clinic):
        retry("the refusal", lambda node=node: node.status()["refused"], 60)
        status = node.run("cluster", "status")
        assert f"by itself in {wait}" in status
        assert ("grapevine repair-clock" in status) == needs_repair
    if needs_repair:
        clinic.stop()
        repair = [clinic.program, "repair-clock", "--data", clinic.data]
        subprocess.run(repair, check=True, env=ENVIRONMENT)
        clinic.start(env=ENVIRONMENT)
        eventually(lambda: keys(hub), VISITS, 90)


def test_a_whole_cluster_is_restored_at_new_addresses_under_its_names(
    hub, open_clinic, start_node, tmp_path
):
    def join_hub(directory):
        invitation = hub.run("cluster", "invite", "--hub", "hub2").split()[0]
        return start_node("hub2", join=invitation, data=tmp_path / directory)

    lost = join_hub("lost")
    clinic = open_clinic()
    hub.run("backup", "-o", tmp_path / "backup")
    lost.stop()
    clinic.stop()
    hub.settings |= {"http": "127.0.0.1:0", "peer": "127.0.0.1:0"}
    restore(hub, tmp_path / "backup")
    hub.run("cluster", "forget", "hub", "hub2", "--yes")
    join_hub("new")

    for seed, key in [(hub.peer, "goma/a"), (None, "goma/b")]:
        clinic.settings["seed"] = seed
        clinic.start(env=ENVIRONMENT).call("PUT", f"/v1/kv/{key}", "1")
        eventually(lambda key=key: value(hub, key), "1", 90)
        converge(hub, clinic)
        clinic.stop()
    assert [member["name"] for member in hub.status()["members"]] == ["goma", "hub", "hub2"]
