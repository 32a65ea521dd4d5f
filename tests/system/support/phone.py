"""A folder of vCards that stands for a phone. vdirsyncer synchronizes it with a node."""

import json
import re
import sys

from .tools import run

CONFIG = """\
[general]
status_path = "{directory}/status/"
[pair book]
a = "phone"
b = "node"
collections = ["contacts"]
conflict_resolution = {conflict_resolution}
[storage phone]
type = "filesystem"
path = "{directory}"
fileext = ".vcf"
[storage node]
type = "carddav"
url = "http://{address}/"
username = "ada"
password = "unused"
"""


def vcard(name, properties="TEL;TYPE=CELL:+1 555"):
    """Returns a card with a property that no program knows. The UID of "Ada" is `ada-1`."""
    lines = f"FN:{name}\nN:;{name};;;\n{properties}\nX-FOO;A=b:c\nUID:{name.lower()}-1"
    return f"BEGIN:VCARD\nVERSION:3.0\n{lines}\nEND:VCARD\n"


class Phone:
    """The text of a card has LF line ends here, and CRLF in its file."""

    def __init__(self, directory, node):
        self.directory = directory
        self.node = node
        self.discovered_node = None
        self.status = directory / "status"
        self.contacts = directory / "contacts"
        self.contacts.mkdir(parents=True)

    def card(self, name):
        return self.contacts / f"{name.lower()}-1.vcf"

    def all_cards(self):
        return "".join(path.read_text() for path in self.contacts.iterdir())

    def add(self, name, **options):
        self.card(name).write_text(vcard(name, **options), newline="\r\n")

    def edit(self, name, pattern, replacement):
        text, count = re.subn(pattern, replacement, self.card(name).read_text())
        assert count, f"the card has no {pattern}: {text}"
        self.card(name).write_text(text, newline="\r\n")

    def sync(self, conflict_resolution=None):
        """Returns the output, which says what was copied. By default, a conflict fails."""
        config = self.directory / "config"
        settings = {"directory": self.directory, "address": self.node.http}
        config.write_text(
            CONFIG.format(conflict_resolution=json.dumps(conflict_resolution), **settings)
        )
        vdirsyncer = [sys.executable, "-m", "vdirsyncer", "--config", config]
        if self.discovered_node is not self.node or not self.status.exists():
            run(*vdirsyncer, "discover")
            self.discovered_node = self.node
        result = run(*vdirsyncer, "sync")
        return result.stdout + result.stderr
