"""Measures the requests of devices, beside CouchDB if `couchdb` is on the PATH.

An application has users who sign in with a JWT, rules for its records, and an index. Grapevine
gets offline edits with a session token, as a local copy sends them. CouchDB gets `_bulk_docs`,
with a `validate_doc_update` that checks the owner and the same rules. It updates an index when it
is read, so each row of writes ends with one query. The CPU time is that of all processes of the
server, until they are idle again.
"""

import gzip
import json
import os
import random
import shutil
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import jwt
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from tests.system.support.nodes import Connection, new_secret, timed

from .common import (
    TOKEN_HEADER,
    argument_parser,
    disk_directory,
    print_header,
    print_row,
    start_node,
)
from .peers.merge import batches, start_couchdb
from .records import SCHEMA, receipts
from .users.user import now_ms

USERS = 32
RECORDS_PER_USER = 50
PATCHES_PER_USER = 125
KEY = ec.generate_private_key(ec.SECP256R1())
VALIDATE = """function (record, old, user) {
  function need(rule) { if (!rule) throw { forbidden: "invalid" }; }
  need(record._id.indexOf("users/" + user.name + "/") === 0);
  need(/^\\d{4}-\\d\\d-\\d\\d$/.test(record.day) && Array.isArray(record.lines));
  record.lines.forEach(function (it) { need("sku" in it && "qty" in it && "cents" in it); });
  need(record.total % 1 === 0 && record.total >= 0);
}"""


def sign(user):
    claims = {"iss": "login", "aud": "app", "sub": user, "exp": int(time.time()) + 3_600}
    return jwt.encode(claims, KEY, "ES256", {"kid": "1"})


class Device:
    """One connection with its session, and the records that it has sent, with their versions."""

    def __init__(self, connection, user):
        self.connection = connection
        self.prefix = f"users/{user}/"
        self.headers = {"Accept-Encoding": "gzip"}
        self.records = {}
        self.versions = {}

    def call(self, method, path, body=None):
        response = self.connection.call(method, path, body, self.headers)
        if token := response.headers[TOKEN_HEADER]:
            self.headers[TOKEN_HEADER] = token
        is_compressed = response.headers["Content-Encoding"]
        return json.loads(gzip.decompress(response.body) if is_compressed else response.body)


class Grapevine:
    def __init__(self, program, directory, cleanup):
        key = jwt.get_algorithm_by_name("ES256").to_jwk(KEY.public_key(), as_dict=True)
        (directory / "keys").write_text(json.dumps({"keys": [key | {"kid": "1"}]}))
        secret = new_secret(program, directory / "secret")
        self.node = start_node(cleanup, program, directory, "a", cluster_secret_file=secret)
        self.node.wait_until_ready()
        self.node.token = self.node.call("POST", "/v1/tokens/first").json()["token"]
        # A node with an issuer does not hand out the first access token.
        self.node.stop()
        settings = {"jwt_issuer": "login", "jwt_audience": "app", "jwt_write": "users/{sub}/"}
        self.node.settings |= settings | {"jwt_keys": directory / "keys"}
        self.node.start().wait_until_ready()
        self.admin, self.pid = self.node.connect(), self.node.process.pid

    def add_rules(self):
        self.admin.call("PUT", "/v1/schemas/users/", SCHEMA)

    def merge(self, device, edits):
        common = {"collection": "maps", "at": now_ms()}
        edits = [common | {"id": str(uuid.uuid4())} | edit for edit in edits]
        results = device.call("POST", "/v1/merge", {"now": now_ms(), "edits": edits})["results"]
        for edit, result in zip(edits, results, strict=True):
            assert result["status"] == "applied", result
            device.versions[edit["key"]] = result["version"]

    def put(self, device, keys):
        edits = [{"op": "put", "key": key, "fields": device.records[key]} for key in keys]
        self.merge(device, edits)

    def patch(self, device, key, patch):
        version = device.versions[key]
        self.merge(device, [{"op": "patch", "key": key, "version": version, "patch": patch}])

    def update_index(self):
        """Each write has updated it."""

    def download(self, device):
        path = f"/v1/changes?collection=maps&prefix={device.prefix}&limit=1000&allow_behind=true"
        page = device.call("GET", path)
        count = len(page["items"])
        while page["next"]:
            page = device.call("GET", f"{path}&since={page['next']}")
            count += len(page["items"])
        return count


class CouchDB:
    def __init__(self, program, directory, cleanup):
        key = KEY.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
        handlers = [
            f"{{chttpd_auth, {name}_authentication_handler}}" for name in ["jwt", "default"]
        ]
        settings = f"[chttpd]\nauthentication_handlers={', '.join(handlers)}\n[jwt_keys]\n"
        settings += "ec:1 = " + key.decode().replace("\n", "\\n")
        self.admin = start_couchdb(program, directory / "couchdb", cleanup, settings)
        self.admin.call("PUT", "/book/_security", {"members": {}})
        self.pid = self.admin.process.pid

    def add_rules(self):
        self.admin.call("PUT", "/book/_design/rules", {"validate_doc_update": VALIDATE})
        self.admin.call("POST", "/book/_index", {"index": {"fields": ["day"]}})

    def put(self, device, keys):
        documents = [
            {"_id": key} | device.versions.get(key, {}) | device.records[key] for key in keys
        ]
        for result in device.call("POST", "/book/_bulk_docs", {"docs": documents}):
            device.versions[result["id"]] = {"_rev": result["rev"]}

    def patch(self, device, key, patch):
        device.records[key] = device.records[key] | patch
        self.put(device, [key])

    def update_index(self):
        self.admin.call("POST", "/book/_find", {"selector": {"day": {"$gt": ""}}, "limit": 1})

    def download(self, device):
        count, page = 0, {"last_seq": 0, "pending": True}
        while page["pending"]:
            path = f"/book/_changes?include_docs=true&limit=1000&since={page['last_seq']}"
            page = device.call("GET", path)
            count += sum(item["id"].startswith(device.prefix) for item in page["results"])
        return count


def family_cpu_s(pid):
    """Returns the CPU time of a process and of its descendants, also of those that have ended."""
    # A process can end at any moment.
    with suppress(OSError):
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        lists = Path(f"/proc/{pid}/task").glob("*/children")
        children = [child for path in lists for child in path.read_text().split()]
        own_s = sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")
        return own_s + sum(map(family_cpu_s, children))
    return 0


def idle_cpu_s(server):
    """Waits until the server has been idle for two seconds, at most a minute."""
    for _ in range(30):
        before_s = family_cpu_s(server.pid)
        time.sleep(2)
        if family_cpu_s(server.pid) - before_s < 0.05:
            break
    return family_cpu_s(server.pid)


def row(server, count, work):
    """Returns the CPU time of one record in µs, and the seconds for all."""
    before_s = idle_cpu_s(server)
    seconds = timed(work)
    return f"{(idle_cpu_s(server) - before_s) / count * 1e6:,.0f}", f"{seconds:.2f}"


def upload(server, device, records):
    device.records = {device.prefix + key: fields for key, fields in records}
    for keys in batches(list(device.records)):
        server.put(device, keys)
    server.update_index()


def measure(start, records):
    """Yields the titles of the rows with their figures. `start` returns a new server."""
    count = len(records)
    with ExitStack() as cleanup:
        server = start(cleanup)
        admin = Device(server.admin, "ada")
        figures = row(server, count, lambda: upload(server, admin, records))
        yield f"{count:,} edits, admin, no rules", figures

    def sign_in(user):
        address = f"{server.admin.host}:{server.admin.port}"
        return Device(Connection(address, timeout=300, token=sign(user)), user)

    def download():
        assert server.download(sign_in("ada")) == count

    def send_patches(device):
        for key in random.choices(list(device.records), k=PATCHES_PER_USER):
            server.patch(device, key, {"paid": random.randbytes(3).hex()})

    def patch_all():
        with ThreadPoolExecutor(USERS) as pool:
            list(pool.map(send_patches, devices))
        server.update_index()

    with ExitStack() as cleanup:
        server = start(cleanup)
        server.add_rules()
        figures = row(server, count, lambda: upload(server, sign_in("ada"), records))
        yield "the same as a user, with rules and an index", figures
        yield "a first download", row(server, count, download)
        devices = [sign_in(f"user{number}") for number in range(USERS)]
        for device in devices:
            upload(server, device, records[:RECORDS_PER_USER])
        patches = USERS * PATCHES_PER_USER
        yield f"{patches:,} single patches of {USERS} users", row(server, patches, patch_all)


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--records", type=int, default=20_000, help="default: 20000")
    parser.add_argument("--alone", action="store_true", help="leave CouchDB out")
    options = parser.parse_args()
    programs = {Grapevine: options.program}
    if not options.alone and (couchdb := shutil.which("couchdb")):
        programs[CouchDB] = couchdb
    records = list(receipts(options.records).items())
    columns = []
    for kind, program in programs.items():

        def start(cleanup, kind=kind, program=program):
            return kind(program, Path(cleanup.enter_context(disk_directory())), cleanup)

        columns.append(dict(measure(start, records)))
    units = ["CPU µs a record", "s"]
    print_header("", *(f"{kind.__name__}, {unit}" for kind in programs for unit in units))
    for title in columns[0]:
        print_row(title, *(figure for column in columns for figure in column[title]))


if __name__ == "__main__":
    main()
