"""Real address book programs with two nodes: vdirsyncer, Evolution and SyncEvolution."""

import os
import shutil
from collections import Counter
from pathlib import Path

import pytest

from support.nodes import converge, eventually
from support.phone import Phone, vcard
from support.tools import ROOT, install_packages, require, require_module, run, skip

pytestmark = pytest.mark.slow

DEBIAN_PYTHON = "/usr/bin/python3"
# A card can have each of these only once.
SINGLE_PROPERTIES = (
    "VERSION N UID PRODID REV BDAY ANNIVERSARY GENDER KIND X-GRAPEVINE-VERSION".split()
)


def search(node, query, field="name"):
    """Returns one field of each contact that matches."""
    return [contact[field] for contact in node.call("GET", f"/v1/contacts?{query}").json()["items"]]


def contact_id(node, name):
    (only_id,) = search(node, f"q={name}", "id")
    return only_id


@pytest.fixture
def other_node(start_node, node):
    other_node = start_node("two", seed=node.peer)
    converge(node, other_node)
    return other_node


@pytest.fixture
def phone(node, other_node, tmp_path):
    """A phone that has uploaded Ada and Bob to `node`."""
    require_module("vdirsyncer")
    phone = Phone(tmp_path / "phone", node)
    phone.add("Ada")
    phone.add("Bob")
    phone.sync()
    converge(node, other_node)
    phone.sync()
    return phone


@pytest.fixture
def concurrent_edits(phone, node, other_node):
    """Somebody has added a note to Ada, while the offline phone changed her number."""
    other_node.call("PATCH", f"/v1/contacts/{contact_id(node, 'ada')}", {"note": "met in London"})
    eventually(lambda: search(node, "q=ada", "note"), ["met in London"])
    phone.edit("Ada", r"\+1 555", "+1 777")
    phone.sync("a wins")
    phone.sync()


@pytest.fixture
def edit_after_merge(concurrent_edits, phone, node):
    """Somebody has merged Eve into Ada, and then the phone changed the title of Eve."""
    phone.add("Eve")
    phone.sync()
    for name in ("Ada", "Eve"):
        phone.edit(name, "END:VCARD", "TITLE:One\nEND:VCARD")
    phone.sync()
    node.call("POST", f"/v1/contacts/{contact_id(node, 'ada')}/merge/{contact_id(node, 'eve')}")
    phone.edit("Eve", "TITLE:One", "TITLE:Three")
    phone.sync()
    phone.sync()


def test_uploaded_contacts_reach_the_other_node(phone, other_node):
    eventually(lambda: search(other_node, "q=ada"), ["Ada"])
    eventually(lambda: search(other_node, "q=bob"), ["Bob"])


def test_an_offline_edit_and_a_concurrent_edit_both_stay(concurrent_edits, phone, other_node):
    def numbers():
        (phones,) = search(other_node, "q=ada", "phones")
        return [entry["number"] for entry in phones]

    eventually(numbers, ["+1 777"])
    assert search(other_node, "q=ada", "note") == ["met in London"]
    assert "London" in phone.card("Ada").read_text()


@pytest.mark.parametrize("name", ["Ada", "Eve"], ids=["downloaded", "only-uploaded"])
def test_the_phone_never_conflicts_with_itself(concurrent_edits, phone, node, name):
    phone.add("Eve")
    phone.sync()
    phone.edit(name, "END:VCARD", "TITLE:One\nCATEGORIES:Crew\nEND:VCARD")
    phone.sync()
    phone.edit(name, "TITLE:One", "TITLE:Two")
    phone.sync()
    phone.edit(name, "TITLE:Two", "TITLE:One")
    phone.edit(name, "CATEGORIES.*\n", "")
    phone.sync()
    eventually(lambda: search(node, f"q={name}", "title"), ["One"])
    eventually(lambda: search(node, f"q={name}", "groups"), [[]])
    eventually(lambda: search(node, f"q={name}", "conflicts"), [0])


def test_a_contact_that_is_deleted_right_after_its_upload_stays_deleted(phone, node):
    phone.add("Fay")
    phone.sync()
    phone.card("Fay").unlink()
    phone.sync()
    eventually(lambda: search(node, "q=fay"), [])
    assert "Fay" not in phone.all_cards()


def test_the_phone_can_edit_a_group_and_its_member_in_turn(phone, node):
    phone.add("Eve")
    phone.sync()
    phone.add("Crew", properties="KIND:group\nMEMBER:urn:uuid:eve-1")
    phone.sync()
    phone.edit("Eve", "X-FOO;A=b:c", "X-FOO;A=b:d")
    phone.sync()
    phone.edit("Crew", "Crew", "Sailors")
    phone.sync()
    phone.edit("Eve", "X-FOO;A=b:d", "X-FOO;A=b:c")
    phone.sync()
    eventually(lambda: search(node, "group=Sailors"), ["Eve"])

    phone.edit("Crew", "(?m)^MEMBER.*\n", "")
    phone.sync()
    phone.card("Crew").unlink()
    phone.edit("Eve", r"\+1 555", "+1 556")
    phone.sync()
    eventually(lambda: search(node, "q=eve", "groups"), [[]])


def test_an_edit_of_a_merged_contact_goes_to_the_remaining_one(edit_after_merge, phone, other_node):
    assert "TITLE:Three" in phone.card("Ada").read_text()
    assert not phone.card("Eve").exists()
    eventually(lambda: search(other_node, "q=ada", "title"), ["Three"])
    eventually(lambda: search(other_node, "q=eve"), [])


def test_a_phone_that_loses_its_status_causes_no_conflict(edit_after_merge, phone, node):
    shutil.rmtree(phone.status)
    # The guide recommends this setting.
    phone.sync("a wins")
    eventually(lambda: search(node, "q=bob", "conflicts"), [0])


def test_the_phone_continues_on_another_node_without_copying(
    edit_after_merge, phone, node, other_node
):
    converge(node, other_node)
    node.kill()
    phone.node = other_node
    assert "Copying" not in phone.sync()

    phone.card("Bob").unlink()
    phone.add("Dan")
    assert "Copying" in phone.sync()
    eventually(lambda: search(other_node, "q=dan"), ["Dan"])
    eventually(lambda: search(other_node, "q=bob"), [])


def test_evolution_loses_no_edit_although_it_sends_no_preconditions(other_node, tmp_path):
    require(DEBIAN_PYTHON, "python3")
    require("dbus-run-session", "dbus")
    packages = ["evolution-data-server", "gir1.2-ebook-1.2", "python3-gi", "dbus"]
    probe = run(DEBIAN_PYTHON, "-c", "import gi.repository.EBook", check=False)
    if probe.returncode != 0 and not install_packages(*packages):
        skip(f"Evolution is missing (Debian: {' '.join(packages)})")
    env = {
        "PATH": os.environ["PATH"],
        "HOME": str(tmp_path / "home"),
        "GIO_USE_NETWORK_MONITOR": "base",
        "GSETTINGS_BACKEND": "memory",
    }
    script = Path(__file__).with_name("evolution_edits.py")
    command = ["timeout", 120, "dbus-run-session", DEBIAN_PYTHON, script, other_node.http]
    # Evolution starts services, which would keep a pipe open.
    run(*command, env=env, capture_output=False)


def test_syncevolution_and_the_phone_exchange_contacts(
    edit_after_merge, phone, node, other_node, tmp_path
):
    def syncevolution(*arguments):
        command = [require("syncevolution", "syncevolution"), "--daemon=no", *arguments]
        command += ["backend=carddav", f"syncURL=http://{other_node.http}/dav/contacts/"]
        command += ["username=ada", "password=unused"]
        run(*command, env=os.environ | {"HOME": str(tmp_path)}, timeout=60)

    converge(node, other_node)
    (tmp_path / "cleo.vcf").write_text(vcard("Cleo"), newline="\r\n")
    syncevolution("--import", tmp_path / "cleo.vcf")
    export = tmp_path / "export"
    export.mkdir()
    syncevolution("--export", export)
    cards = [path.read_text() for path in export.iterdir()]
    assert len(cards) == 3
    assert all("X-FOO;A=b:c" in card for card in cards)

    eventually(lambda: search(node, "q=cleo"), ["Cleo"])
    phone.sync()
    assert "FN:Cleo" in phone.all_cards()


def assert_all_cards_are_valid(node):
    # The gate collects this file without the libraries of the slow tests.
    require_module("vobject")
    import vobject

    for card_id in search(node, "limit=1000", "id"):
        for version in ("3.0", "4.0"):
            accept = {"Accept": f"text/vcard; version={version}"}
            response = node.call("GET", f"/dav/contacts/~{card_id}.vcf", None, accept)
            assert len(response.headers["ETag"]) <= 128
            counts = Counter()
            for line in vobject.readOne(response.body.decode()).lines():
                if line.name in SINGLE_PROPERTIES and "ALTID" not in line.params:
                    counts[line.name] += 1
                if line.name == "X-ABLABEL" and line.group:
                    counts[line.group.lower()] += 1
            assert max(counts.values()) == 1, (card_id, counts)


def test_another_parser_reads_all_cards_after_imports_and_merges(edit_after_merge, node):
    for folder in ("vcards", "reports"):
        for path in sorted((ROOT / "tests/data" / folder).glob("*.vcf")):
            charset = "; charset=utf-16be" if path.stem == "utf16-without-mark" else ""
            headers = {"Content-Type": f"text/vcard{charset}"}
            node.send("POST", "/v1/contacts/import", path.read_bytes(), headers)
    assert len(search(node, "limit=1000")) > 2, "nothing was imported"
    assert_all_cards_are_valid(node)
    for _ in range(2):
        ids = search(node, "limit=1000", "id")
        for target, source in zip(ids[::2], ids[1::2], strict=False):
            node.call("POST", f"/v1/contacts/{target}/merge/{source}")
        assert_all_cards_are_valid(node)
