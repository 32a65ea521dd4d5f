"""CouchDB as a peer: one node with its default settings."""

from contextlib import ExitStack

from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePublicKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from ..peers.merge import batches, start_couchdb
from .testbed import Json, Testbed

# The rules that Grapevine has in `jwt_write` and in the schema.
VALIDATE = """function (record, old, user) {
  function need(rule) { if (!rule) throw { forbidden: "invalid" }; }
  need(record._id.indexOf("d/" + user.name + "/") === 0 && "title" in record);
  need(/^(open|done)$/.test(record.status) && /^\\d{4}-\\d\\d-\\d\\d$/.test(record.due));
}"""
HANDLERS = (
    "{chttpd_auth, jwt_authentication_handler}, {chttpd_auth, default_authentication_handler}"
)


class CouchDB:
    def __init__(self, bed: Testbed, program: str, issuer: EllipticCurvePublicKey | None = None):
        settings = ""
        if issuer:
            key = issuer.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
            settings = f"[chttpd]\nauthentication_handlers={HANDLERS}\n[jwt_keys]\n"
            settings += "ec:1 = " + key.replace("\n", "\\n")
        cleanup = bed.cleanup.enter_context(ExitStack())
        self.http = start_couchdb(program, bed.folder / "couchdb", cleanup, settings)
        bed.peer_pids.append(self.http.process.pid)
        cleanup.callback(bed.peer_pids.clear)
        self.stop = cleanup.close
        self.indexes: list[str] = []

    def sign_in(self, token: str) -> None:
        self.http.call("PUT", "/book/_security", {"members": {}})
        self.http.call("PUT", "/book/_design/rules", {"validate_doc_update": VALIDATE})
        self.http.login = {"Authorization": f"Bearer {token}"}

    def add_indexes(self, fields: list[str]) -> None:
        # The indexes of one design document are built in one pass.
        for field in fields:
            self.http.call("POST", "/book/_index", {"ddoc": "all", "index": {"fields": [field]}})
        self.indexes = fields
        self.write([])

    def write(self, writes: list[Json]) -> None:
        for batch in batches([{"_id": each["key"]} | each["fields"] for each in writes]):
            results = self.http.call("POST", "/book/_bulk_docs", {"docs": batch}).json()
            assert all("rev" in result for result in results), results[0]
        # CouchDB updates an index when it is read.
        for field in self.indexes:
            self.find(1, {field: {"gt": ""}})

    def find(self, limit: int, where: Json | None = None, order: str = "") -> int:
        selector = {
            field: {f"${operator}": value for operator, value in comparisons.items()}
            for field, comparisons in (where or {}).items()
        }
        query = {"selector": selector, "limit": limit, "sort": [order] if order else []}
        return len(self.http.call("POST", "/book/_find", query).json()["docs"])

    def download(self) -> None:
        page = {"last_seq": 0, "pending": True}
        while page["pending"]:
            path = f"/book/_changes?include_docs=true&limit=1000&since={page['last_seq']}"
            page = self.http.call("GET", path).json()
