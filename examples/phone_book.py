"""A phone book: see docs/tutorials/phone-book.md."""

import os
import sys

from grapevine import Client

# The client tries these nodes in turn. NODE chooses a single one.
nodes = os.environ.get("NODE", "localhost:7801 localhost:7802 localhost:7803").split()
client = Client(*nodes)

match sys.argv[1:]:
    case ["add", id, name, number]:
        client.contacts.put(id, {"name": name, "phones": [{"number": number}]})
    case ["rename", id, name]:
        client.contacts.patch(id, {"name": name})
    case ["number", id, number]:
        client.contacts.patch(id, {"phones": [{"number": number}]})
    case ["find", *words]:
        for contact in client.contacts.list(" ".join(words) or None):
            numbers = ", ".join(phone["number"] for phone in contact["phones"])
            print(f"{contact['name']}: {numbers}")
    case ["conflicts"]:
        for conflict in client.contacts.conflicts():
            print(f"{conflict['key']}: the {conflict['field']} {conflict['value']} has lost")
    case _:
        sys.exit(
            "usage: phone_book.py add ID NAME NUMBER | rename ID NAME | number ID NUMBER"
            " | find [WORD...] | conflicts"
        )
