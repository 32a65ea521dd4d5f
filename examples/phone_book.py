"""A phone book: see docs/tutorials/phone-book.md."""

import sys

from grapevine import Client

# Any node serves any contact, so the client does not have to know all five.
client = Client("localhost:7801", "localhost:7802", "localhost:7803", write_concern=2)

match sys.argv[1:]:
    case ["add", id, name, number]:
        client.contacts.put(id, {"name": name, "phones": [{"number": number}]})
    case ["find", *words]:
        for contact in client.contacts.list(" ".join(words) or None):
            numbers = ", ".join(phone["number"] for phone in contact["phones"])
            print(f"{contact['name']}: {numbers}")
    case _:
        sys.exit("usage: phone_book.py add ID NAME NUMBER | find [WORD...]")
