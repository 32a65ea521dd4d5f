#!/usr/bin/env python3
"""Measures the synchronization of a phone with Grapevine and with Radicale, in one run on one machine.

    cargo build --release
    python3 -m venv target/carddav-venv && target/carddav-venv/bin/pip install radicale==3.9.0
    target/carddav-venv/bin/python benches/carddav.py target/release/grapevine [CONTACTS]

Both servers get the same contacts with photos of 10 to 30 kB. A phone then synchronizes for the first time, synchronizes again
without changes, and after one change. Time and bytes are those that the phone sees. Memory is the most that the server had since the
first synchronization began.
"""

import base64
import http.client
import os
import random
import re
import statistics
import subprocess
import sys
import tempfile
import time
import uuid
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parent.parent / ".ci"))
from nodes import Connection, Node, free_ports, proc

PROGRAM = os.path.abspath(sys.argv[1])
CONTACTS = int(sys.argv[2]) if len(sys.argv) > 2 else 10_000
CARDS_AT_ONCE = 100
ROUNDS = 5
LOGIN = {"Authorization": "Basic " + base64.b64encode(b"ada:x").decode()}


def card(uid, name, photo):
    lines = [
        "BEGIN:VCARD", "VERSION:3.0", f"N:{name};Ada;;;", f"FN:Ada {name}", "ORG:Engines;",
        f"TEL;TYPE=CELL:+4420{random.randrange(10**8):08}", f"EMAIL;TYPE=HOME:{name.lower()}@example.org",
        f"PHOTO;ENCODING=b;TYPE=JPEG:{photo}", f"UID:{uid}", "END:VCARD",
    ]
    folded = []
    for line in lines:
        folded.append(line[:75])
        folded += [" " + line[at:at + 74] for at in range(75, len(line), 74)]
    return "\r\n".join(folded) + "\r\n"


class Server:
    """A server, and what a phone does with it."""

    def __init__(self, name, process, address, book):
        self.name, self.process, self.book = name, process, book
        self.connection = Connection(address, timeout=600)
        self.bytes = 0

    def request(self, method, path, body, headers):
        try:
            response = self.connection.call(method, path, body, LOGIN | headers)
        except (http.client.HTTPException, ConnectionError):
            response = self.connection.call(method, path, body, LOGIN | headers)
        self.bytes += len(response.body)
        return response.body.decode()

    def changes(self, token):
        xml = (f'<sync-collection xmlns="DAV:"><sync-token>{token}</sync-token><sync-level>1</sync-level>'
               "<prop><getetag/></prop></sync-collection>")
        text = self.request("REPORT", self.book, xml.encode(), {"Content-Type": "application/xml", "Depth": "1"})
        hrefs = re.findall(r"<(?:\w+:)?href>([^<]*\.vcf)</", text)
        return hrefs, re.search(r"<(?:\w+:)?sync-token>([^<]*)</", text).group(1)

    def fetch(self, hrefs):
        cards = 0
        for at in range(0, len(hrefs), CARDS_AT_ONCE):
            href_elements = "".join(f"<D:href>{href}</D:href>" for href in hrefs[at:at + CARDS_AT_ONCE])
            xml = ('<C:addressbook-multiget xmlns:D="DAV:" xmlns:C="urn:ietf:params:xml:ns:carddav"><D:prop><D:getetag/>'
                   f"<C:address-data/></D:prop>{href_elements}</C:addressbook-multiget>")
            headers = {"Content-Type": "application/xml", "Depth": "1"}
            cards += self.request("REPORT", self.book, xml.encode(), headers).count("BEGIN:VCARD")
        assert cards == len(hrefs), (self.name, cards, len(hrefs))

    def forget_peak(self):
        with open(f"/proc/{self.process.pid}/clear_refs", "w") as peak:
            peak.write("5")

    def synchronize(self, token):
        began, self.bytes = time.perf_counter(), 0
        hrefs, token = self.changes(token)
        self.fetch(hrefs)
        return len(hrefs), token, time.perf_counter() - began, self.bytes

    def memory(self):
        return proc(self.process, "status", "VmHWM") / 1024

    def report(self, what, seconds, size):
        print(f"| {self.name} | {what} | {seconds * 1000:,.1f} ms | {size:,} | {self.memory():,.0f} MiB |", flush=True)

    def measure(self, uids, photo):
        self.forget_peak()
        found, token, seconds, size = self.synchronize("")
        assert found == len(uids), (self.name, found)
        self.report("first", seconds, size)
        for what in ["no change", "one change"]:
            rounds = []
            for number in range(ROUNDS):
                if what == "one change":
                    self.request("PUT", f"{self.book}{uids[number]}.vcf", card(uids[number], f"New{number}", photo).encode(),
                             {"Content-Type": "text/vcard"})
                found, token, seconds, size = self.synchronize(token)
                assert found == (what == "one change"), (self.name, what, found)
                rounds.append((seconds, size))
            self.report(what, statistics.median(it[0] for it in rounds), max(it[1] for it in rounds))


def wait(operation):
    for _ in range(600):
        try:
            return operation()
        except OSError:
            time.sleep(0.1)
    return operation()


def main():
    random.seed(1)
    uids = [str(uuid.UUID(int=random.getrandbits(128), version=4)) for _ in range(CONTACTS)]
    photo = base64.b64encode(b"\xff\xd8\xff\xe0" + random.randbytes(20_000)).decode()
    photos = (base64.b64encode(b"\xff\xd8\xff\xe0" + random.randbytes(random.randrange(10_000, 30_000))) for _ in uids)
    cards = "".join(card(uid, f"Name{number}", photo.decode()) for number, (uid, photo) in enumerate(zip(uids, photos)))
    print(f"{CONTACTS:,} contacts, {len(cards):,} bytes\n\n| server | synchronization | time | bytes | memory |\n|---|---|---|---|---|")
    with tempfile.TemporaryDirectory() as work:
        node = Node(PROGRAM, work, "bench").start()
        grapevine = Server("Grapevine", node.process, node.http, "/dav/contacts/")
        [other_port] = free_ports(1)
        with open(f"{work}/config", "w") as config:
            config.write(f"[server]\nhosts = 127.0.0.1:{other_port}\nmax_content_length = 10000000000\ntimeout = 600\n"
                         f"[auth]\ntype = none\n[rights]\ntype = authenticated\n[storage]\nfilesystem_folder = {work}/radicale\n")
        other = subprocess.Popen([sys.executable, "-m", "radicale", "--config", f"{work}/config"],
                                 stdout=subprocess.DEVNULL, stderr=open(f"{work}/radicale.log", "w"))
        radicale = Server("Radicale", other, f"127.0.0.1:{other_port}", "/ada/contacts/")
        try:
            vcard = {"Content-Type": "text/vcard"}
            grapevine.request("POST", "/v1/contacts/import", cards.encode(), vcard)
            wait(lambda: radicale.request("PUT", radicale.book, cards.encode(), vcard))
            for server in [grapevine, radicale]:
                server.measure(uids, photo)
        finally:
            node.kill()
            other.kill()


main()
