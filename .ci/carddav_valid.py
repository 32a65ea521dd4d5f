"""Checks imported and merged cards with the parser vobject. The arguments are a node, and vCard files."""

import collections
import sys
from pathlib import Path

import vobject

from nodes import Connection

ONCE = {"VERSION", "N", "UID", "PRODID", "REV", "BDAY", "ANNIVERSARY", "GENDER", "KIND", "X-GRAPEVINE-VERSION"}
node = Connection(sys.argv[1])


def check_all():
    ids = [it["id"] for it in node.call("GET", "/v1/contacts?limit=1000").json()["items"]]
    for id in ids:
        for version in ("3.0", "4.0"):
            response = node.call("GET", f"/dav/contacts/~{id}.vcf", None, {"Accept": f"text/vcard; version={version}"})
            assert len(response.headers["ETag"]) <= 128
            lines = list(vobject.readOne(response.body.decode()).lines())
            single = [it.name for it in lines if it.name in ONCE and "ALTID" not in it.params]
            labels = [it.group.lower() for it in lines if it.name == "X-ABLABEL" and it.group]
            assert max(collections.Counter(single + labels).values()) == 1, (id, single, labels)
    print(f"{len(ids)} valid cards")
    return ids


for file in sys.argv[2:]:
    node.fetch("POST", "/v1/contacts/import", Path(file).read_bytes(), {"Content-Type": "text/vcard"})
for _ in range(2):
    ids = check_all()
    for into, other in zip(ids[::2], ids[1::2]):
        node.call("POST", f"/v1/contacts/{into}/merge/{other}")
check_all()
