"""A key-value store: see docs/tutorials/key-value-store.md."""

import sys

from grapevine import Client

client = Client("localhost:7801", "localhost:7802", "localhost:7803")

match sys.argv[1:]:
    case ["put", key, value]:
        client.kv.put(key, value)
    case ["delete", key]:
        client.kv.delete(key)
    case ["list"]:
        for key in client.kv.keys():
            # Another client may have deleted the key meanwhile.
            if (stored := client.kv.get(key)) is not None:
                print(f"{key} = {stored.decode()}")
    case _:
        sys.exit("usage: key_value_store.py put KEY VALUE | delete KEY | list")
