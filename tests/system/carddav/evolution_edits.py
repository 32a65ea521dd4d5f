"""Edits two contacts through evolution-data-server. The argument is the address of a node.

This program needs a session bus and the Python of Debian, so it runs outside pytest.
"""

import json
import sys
from urllib.request import urlopen

import gi

gi.require_versions({"EBook": "1.2", "EBookContacts": "1.2", "EDataServer": "1.2"})
from gi.repository import EBook, EBookContacts, EDataServer, GLib  # noqa: E402 (needs the versions)

URL = f"http://{sys.argv[1]}"
EDITS = [
    ("NOTE:tall\r\n", ""),
    (":555 0101", ":555 0102"),
    ("TITLE:Cook", "TITLE:Baker"),
    ("TITLE:Baker", "TITLE:Cook"),
    ("ida@exmaple.org", "ida@example.org"),
]


def open_book(name):
    registry = EDataServer.SourceRegistry.new_sync(None)
    source = EDataServer.Source.new_with_uid(name, None)
    source.get_extension("Address Book").set_backend_name("carddav")
    source.get_extension("WebDAV Backend").set_uri(
        GLib.Uri.parse(f"{URL}/dav/contacts/", GLib.UriFlags.NONE)
    )
    registry.commit_source_sync(source, None)
    return EBook.BookClient.connect_sync(registry.ref_source(name), 5, None)


def edit(book, uid, old, new):
    text = EBookContacts.VCard.to_string(
        book.get_contact_sync(uid, None)[1], getattr(EBookContacts.VCardFormat, "30")
    )
    assert old in text, text
    book.modify_contact_sync(EBookContacts.Contact.new_from_vcard(text.replace(old, new)), 0, None)


book = open_book("first")
for name in ("Created", "Downloaded"):
    lines = f"FN:{name}|NOTE:tall|TITLE:Cook|TEL;TYPE=WORK,VOICE:555 0101"
    lines += "|EMAIL;TYPE=HOME:ida@exmaple.org"
    card = f"BEGIN:VCARD|VERSION:3.0|{lines}|END:VCARD".replace("|", "\r\n")
    _, uid = book.add_contact_sync(EBookContacts.Contact.new_from_vcard(card), 0, None)
    if name == "Downloaded":
        book = open_book("second")
    for old, new in EDITS:
        edit(book, uid, old, new)
    (contact,) = json.load(urlopen(f"{URL}/v1/contacts?q={name}"))["items"]
    assert (contact["note"], contact["title"], contact["conflicts"]) == (None, "Cook", 0), contact
    assert [phone["number"] for phone in contact["phones"]] == ["555 0102"], contact
    assert [email["address"] for email in contact["emails"]] == ["ida@example.org"], contact
    book.remove_contact_by_uid_sync(uid, 0, None)
    print(f"{name}: {len(EDITS)} edits, none lost")
