"""Measures how a phone synchronizes its address book with Grapevine and with Radicale.

    python3 -m venv target/carddav-venv && target/carddav-venv/bin/pip install radicale==3.9.0
    target/carddav-venv/bin/python3 -m benches.system.carddav

Both servers get the same contacts, with photos of 10 to 30 kB. A phone then synchronizes for the
first time, again without changes, and after one change. The phone measures the time and the bytes.
Memory is the server's peak since the start of the first synchronization.
"""

import base64
import contextlib
import http.client
import importlib.util
import random
import re
import statistics
import sys
import tempfile
import time
import uuid
from pathlib import Path

from tests.system.support.nodes import BOOK, Connection, free_ports, proc, retry

from .common import (
    REPORT_HEADERS,
    VCARD,
    argument_parser,
    print_header,
    print_row,
    spawn,
    start_node,
)

CARDS_PER_REQUEST = 100
ROUNDS = 5
LOGIN = {"Authorization": "Basic " + base64.b64encode(b"ada:x").decode()}


def card(uid, name, photo):
    lines = [
        "BEGIN:VCARD",
        "VERSION:3.0",
        f"N:{name};Ada;;;",
        f"FN:Ada {name}",
        "ORG:Engines;",
        f"TEL;TYPE=CELL:+4420{random.randrange(10**8):08}",
        f"EMAIL;TYPE=HOME:{name.lower()}@example.org",
        f"PHOTO;ENCODING=b;TYPE=JPEG:{photo}",
        f"UID:{uid}",
        "END:VCARD",
    ]
    folded = []
    for line in lines:
        folded.append(line[:75])
        folded += [" " + line[start : start + 74] for start in range(75, len(line), 74)]
    return "\r\n".join(folded) + "\r\n"


class Server:
    """A server, and what a phone does with it."""

    def __init__(self, name, process, address, book):
        self.name = name
        self.process = process
        self.book = book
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
        xml = (
            f'<sync-collection xmlns="DAV:"><sync-token>{token}</sync-token>'
            "<sync-level>1</sync-level><prop><getetag/></prop></sync-collection>"
        )
        text = self.request("REPORT", self.book, xml.encode(), REPORT_HEADERS)
        hrefs = re.findall(r"<(?:\w+:)?href>([^<]*\.vcf)</", text)
        return hrefs, re.search(r"<(?:\w+:)?sync-token>([^<]*)</", text).group(1)

    def fetch(self, hrefs):
        cards = 0
        for start in range(0, len(hrefs), CARDS_PER_REQUEST):
            href_elements = "".join(
                f"<D:href>{href}</D:href>" for href in hrefs[start : start + CARDS_PER_REQUEST]
            )
            xml = (
                '<C:addressbook-multiget xmlns:D="DAV:" xmlns:C="urn:ietf:params:xml:ns:carddav">'
                "<D:prop><D:getetag/><C:address-data/></D:prop>"
                f"{href_elements}</C:addressbook-multiget>"
            )
            cards += self.request("REPORT", self.book, xml.encode(), REPORT_HEADERS).count(
                "BEGIN:VCARD"
            )
        assert cards == len(hrefs), (self.name, cards, len(hrefs))

    def reset_peak_memory(self):
        with open(f"/proc/{self.process.pid}/clear_refs", "w") as peak:
            peak.write("5")

    def synchronize(self, token):
        began = time.perf_counter()
        self.bytes = 0
        hrefs, token = self.changes(token)
        self.fetch(hrefs)
        return len(hrefs), token, time.perf_counter() - began, self.bytes

    def memory(self):
        return proc(self.process, "status", "VmHWM") / 1024

    def report(self, what, seconds, size):
        print_row(
            self.name, what, f"{seconds * 1000:,.1f} ms", f"{size:,}", f"{self.memory():,.0f} MiB"
        )

    def measure(self, uids, photo):
        self.reset_peak_memory()
        found, token, seconds, size = self.synchronize("")
        assert found == len(uids), (self.name, found)
        self.report("first", seconds, size)
        for what in ["no change", "one change"]:
            rounds = []
            for number in range(ROUNDS):
                if what == "one change":
                    self.request(
                        "PUT",
                        f"{self.book}{uids[number]}.vcf",
                        card(uids[number], f"New{number}", photo).encode(),
                        VCARD,
                    )
                found, token, seconds, size = self.synchronize(token)
                assert found == (what == "one change"), (self.name, what, found)
                rounds.append((seconds, size))
            times, sizes = zip(*rounds, strict=True)
            self.report(what, statistics.median(times), max(sizes))


def start_radicale(cleanup, directory):
    address = f"127.0.0.1:{free_ports(1)[0]}"
    config = Path(directory, "config")
    config.write_text(
        f"[server]\nhosts = {address}\nmax_content_length = 10000000000\ntimeout = 600\n"
        "[auth]\ntype = none\n[rights]\ntype = authenticated\n"
        f"[storage]\nfilesystem_folder = {directory}/radicale\n"
    )
    process = spawn(cleanup, [sys.executable, "-m", "radicale", "--config", config])
    server = Server("Radicale", process, address, "/ada/contacts/")
    retry("the start of Radicale", lambda: server.connection.fetch("GET", "/"), 60)
    return server


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--contacts", type=int, default=10_000, help=f"at least {ROUNDS}")
    options = parser.parse_args()
    if not importlib.util.find_spec("radicale"):
        parser.error("Radicale is missing; --help says how to install it")
    random.seed(1)
    uids = [str(uuid.UUID(int=random.getrandbits(128), version=4)) for _ in range(options.contacts)]
    photo = base64.b64encode(b"\xff\xd8\xff\xe0" + random.randbytes(20_000)).decode()
    photos = (
        base64.b64encode(b"\xff\xd8\xff\xe0" + random.randbytes(random.randrange(10_000, 30_000)))
        for _ in uids
    )
    cards = "".join(
        card(uid, f"Name{number}", photo.decode())
        for number, (uid, photo) in enumerate(zip(uids, photos, strict=True))
    )
    print(f"{options.contacts:,} contacts, {len(cards):,} bytes")
    print_header("server", "synchronization", "time", "bytes", "memory")
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as cleanup:
        node = start_node(cleanup, options.program, directory, "bench")
        grapevine = Server("Grapevine", node.process, node.http, BOOK)
        radicale = start_radicale(cleanup, directory)
        grapevine.request("POST", "/v1/contacts/import?group=", cards.encode(), VCARD)
        radicale.request("PUT", radicale.book, cards.encode(), VCARD)
        for server in [grapevine, radicale]:
            server.measure(uids, photo)


if __name__ == "__main__":
    main()
