"""Plays tests/data/redis/answers.txt against a server, and compares every byte of the replies.

    redis_answers.py ADDRESS            prints the replies that differ; exit code 1 if there are any
    redis_answers.py ADDRESS --record   writes the replies of the server into the file instead

ADDRESS is HOST:PORT or the path of a socket. The server must be empty.

In the file, a line with a command is followed by its reply, as a JSON string. After `!` the reply is not compared. All
commands go over one connection.
"""

import json
import pathlib
import socket
import sys

FILE = pathlib.Path(__file__).parent.parent / "tests/data/redis/answers.txt"


class Connection:
    def __init__(self, address):
        if ":" in address:
            host, port = address.rsplit(":", 1)
            connected = socket.create_connection((host, int(port)), timeout=30)
        else:
            connected = socket.socket(socket.AF_UNIX)
            connected.connect(address)
        self.stream = connected.makefile("rwb")

    def request(self, command):
        self.stream.write(command.encode() + b"\r\n")
        self.stream.flush()
        return self.read_reply().decode("latin-1")

    def read_reply(self):
        line = self.stream.readline()
        kind, count = line[:1], line[1:-2]
        if kind in (b"$", b"=") and count != b"-1":
            return line + self.stream.read(int(count) + 2)
        if kind in (b"*", b">", b"~", b"%") and count != b"-1":
            items = int(count) * (2 if kind == b"%" else 1)
            return line + b"".join(self.read_reply() for _ in range(items))
        return line


def main():
    connection = Connection(sys.argv[1])
    records = sys.argv[2:] == ["--record"]
    written, commands, different = [], 0, 0
    for line in FILE.read_text().splitlines():
        if line.startswith('"'):
            continue
        written.append(line)
        if line.startswith("!"):
            connection.request(line[1:])
        elif line and not line.startswith("#"):
            commands += 1
            written.append(json.dumps(connection.request(line)))
    text = "\n".join(written) + "\n"
    if records:
        FILE.write_text(text)
        return
    command = ""
    for recorded, given in zip(FILE.read_text().splitlines(), text.splitlines()):
        if recorded != given:
            different += 1
            print(f"{command}\n  recorded: {recorded}\n  received: {given}")
        command = recorded
    print(f"{commands} commands, {different} different replies")
    sys.exit(different > 0)


main()
