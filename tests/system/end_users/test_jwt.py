"""A node accepts the JWTs of its issuer, and no others."""

import base64
import contextlib
import http.server
import json
import select
import socket
import threading
import time
import uuid

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from support.https import serve_https
from support.nginx import Nginx
from support.nodes import ENVIRONMENT, Connection, Node, eventually, host_and_port
from support.tools import require


def status(node, token, path="/v1/tokens/self"):
    node.token = token
    return node.send("GET", path).status


def test_each_algorithm_works_after_a_rotation_and_the_old_key_does_not(node, issuer):
    with_rsa = ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"]
    for algorithm, key in {
        **{algorithm: rsa.generate_private_key(65537, 2048) for algorithm in with_rsa},
        "ES384": ec.generate_private_key(ec.SECP384R1()),
        "EdDSA": ed25519.Ed25519PrivateKey.generate(),
    }.items():
        old = issuer.token()
        assert status(node, old) == 200
        issuer.rotate(algorithm, algorithm, key)
        eventually(lambda: status(node, issuer.token()), 200)
        assert status(node, old) == 401
        signed, _ = issuer.token("bob").rsplit(".", 1)
        assert status(node, f"{signed}.{issuer.token().split('.')[2]}") == 401
    issuer.rotate("plain", "RS256", rsa.generate_private_key(65537, 2048), alg=None)
    eventually(lambda: status(node, issuer.token()), 200)
    assert status(node, issuer.token(header={"alg": "PS256"})) == 401


def test_both_names_of_ed25519_work_in_a_token_and_in_a_key(start_first, settings, issuer):
    issuer.rotate("new", "EdDSA", ed25519.Ed25519PrivateKey.generate(), alg="Ed25519")
    node = start_first("one", **settings)
    signer = jwt.PyJWS()
    signer.register_algorithm("Ed25519", jwt.get_algorithm_by_name("EdDSA"))
    claims = jwt.api_jws.decode(issuer.token(), options={"verify_signature": False})
    for name in ["EdDSA", "Ed25519"]:
        assert status(node, signer.encode(claims, issuer.key, name)) == 200, name


@pytest.mark.parametrize("encode", [base64.urlsafe_b64encode, base64.b64encode])
def test_the_numbers_of_a_key_may_have_padding(start_first, settings, issuer, encode):
    tokens, keys = [], []
    for algorithm, key in [("ES256", None), ("RS256", rsa.generate_private_key(65537, 2048))]:
        issuer.rotate(algorithm, algorithm, key)
        for name in issuer.jwk.keys() & set("nexy"):
            issuer.jwk[name] = encode(jwt.utils.base64url_decode(issuer.jwk[name])).decode()
        tokens.append(issuer.token())
        keys.append(issuer.jwk)
    issuer.jwks.write_text(json.dumps({"keys": keys}))
    node = start_first("one", **settings)
    assert [status(node, token) for token in tokens] == [200, 200]


def test_forged_and_foreign_tokens_are_refused(node, issuer):
    thief = ec.generate_private_key(ec.SECP256R1())
    header, claims, signature = issuer.token().split(".")
    for name, token in {
        "no token": None,
        "no algorithm": issuer.token(key="", header={"alg": "none"}),
        "public key as secret": issuer.token(key=issuer.jwk["x"], header={"alg": "HS256"}),
        "other key": issuer.token(key=thief),
        "other claims": f"{header}.{issuer.token('bob').split('.')[1]}.{signature}",
        "no signature": f"{header}.{claims}.",
        "other type": issuer.token(header={"typ": "logout+jwt"}),
        "other issuer": issuer.token(iss="login2"),
        "two issuers": issuer.token(iss=["login", "other"]),
        "other audience": issuer.token(aud="mail"),
        "other audiences": issuer.token(aud=["mail", "chat"]),
        "unknown extension": issuer.token(header={"crit": ["x"], "x": 1}),
        "expired": issuer.token(exp=time.time() - 1),
        "not yet valid": issuer.token(nbf=time.time() + 300),
        "time as text": issuer.token(nbf="9999999999"),
        "empty subject": issuer.token(""),
        "two subjects": issuer.token(["ann", "bob"]),
        **{f"no {claim}": issuer.token(**{claim: None}) for claim in ["iss", "aud", "sub", "exp"]},
    }.items():
        assert status(node, token) == 401, name
    for audience in ["app", ["mail", "app"]]:
        assert status(node, issuer.token(aud=audience)) == 200
    for path in ["/v1/tokens", "/v1/backup", "/v1/contacts", "/metrics"]:
        assert status(node, issuer.token(role="admin", roles=["_admin"]), path) == 403, path


def test_a_token_with_its_own_key_or_an_odd_subject_is_refused(node, issuer):
    thief = ec.generate_private_key(ec.SECP256R1())
    jwk = jwt.get_algorithm_by_name("ES256").to_jwk(thief.public_key(), as_dict=True)
    assert status(node, issuer.token(key=thief, header={"jwk": jwk})) == 401
    for subject in ["a" * 256, "a\nb"]:
        assert status(node, issuer.token(subject)) == 401


@pytest.mark.filterwarnings("ignore:.*RSA key")
@pytest.mark.parametrize(("bits", "use"), [(1024, "sig"), (2048, "enc")])
def test_a_weak_key_or_a_key_for_encryption_signs_nothing(start_first, settings, issuer, bits, use):
    issuer.rotate("bad", "RS256", rsa.generate_private_key(65537, bits), use=use)
    node = start_first("one", **settings)
    assert status(node, issuer.token()) == 401
    assert node.log.read_text().count('\\"bad\\"') == (use == "sig"), "one warning has its id"


def test_no_claim_reaches_the_keys_of_another_user(node, issuer):
    node.token = issuer.token("ann")
    node.call("PUT", "/v1/kv/users%2Fann%2Fx%2Fdiary", "private")
    for value in ["an", "ann/", "ann/x", "Ann", "../users/ann", "{sub}", "*"]:
        token = issuer.token(value, org={"teams": [value, "", None, {}]})
        assert status(node, token, "/v1/kv/users%2Fann%2Fx%2Fdiary") == 403, value
        assert node.changes()[0] == [], value


def test_an_idempotency_key_belongs_to_the_user(start_first, settings, issuer):
    node = start_first("one", **settings | {"jwt_write": "shared"})
    for user, expected in [("ann", 1), ("ann", 1), ("bob", 2)]:
        node.token = issuer.token(user)
        node.call("POST", "/v1/counters/shared/increment", {"by": 1}, {"Idempotency-Key": "a"})
        assert node.call("GET", "/v1/counters/shared").json()["value"] == expected


def test_the_author_of_an_edit_is_the_user(start_first, settings, issuer):
    node = start_first("one", **settings | {"jwt_write": "contacts:"})
    subject = "a" * 255
    node.token = issuer.token(subject)
    path = node.call("POST", "/v1/contacts", {"name": "Ada"}).headers["Location"]
    node.call("PATCH", path, {"title": "Countess"})
    assert subject in node.call("GET", f"{path}/history").body.decode()
    node.call("DELETE", path)


def test_a_stream_ends_when_its_token_expires(node, issuer):
    expires = int(time.time()) + 5
    node.token = issuer.token(exp=expires)
    node.call("GET", "/v1/watch")
    assert time.time() >= expires


@pytest.mark.parametrize("has_proxy", [False, True])
def test_an_upload_is_stored_although_its_token_expires(node, issuer, tmp_path, has_proxy):
    with contextlib.ExitStack() as stack:
        address = node.http
        if has_proxy:
            require("nginx", "nginx-light")
            address = stack.enter_context(Nginx(tmp_path / "nginx", [node.http] * 3)).http
        token = issuer.token(exp=time.time() + 2)

        def slow_body():
            yield bytes(20_000)
            eventually(lambda: status(node, token), 401)
            yield bytes(20_000)

        connection = stack.enter_context(contextlib.closing(Connection(address, token=token)))
        connection.call("PUT", "/v1/kv/users%2Fann%2Fa", slow_body(), {"Content-Length": "40000"})
    node.token = issuer.token()
    assert node.call("GET", "/v1/kv/users%2Fann%2Fa").body == bytes(40_000)


def test_an_upload_ends_when_its_key_is_removed(node, issuer):
    token = issuer.token()
    with socket.create_connection(host_and_port(node.http)) as upload, upload.makefile() as lines:
        head = "PUT /v1/kv/users%2Fann%2Fa HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n"
        head += f"Expect: 100-continue\r\nAuthorization: Bearer {token}\r\n\r\n"
        upload.sendall(head.encode())
        assert " 100 " in next(lines) + next(lines)
        issuer.rotate("second")
        eventually(lambda: status(node, token), 401)
        upload.sendall(b"x")
        assert " 401 " in next(lines)


def test_a_ticket_opens_only_streams_until_its_key_is_removed(node, issuer):
    node.token = issuer.token()
    ticket = node.call("POST", "/v1/tickets").json()["ticket"]
    with contextlib.closing(Connection(node.http)) as connection:
        stream = connection.begin("GET", f"/v1/watch?ticket={ticket}")
        for user in ["bob", "ann"]:
            node.token = issuer.token(user)
            node.call("PUT", f"/v1/kv/users%2F{user}%2Fa", "1")
        assert b"users/ann/a" in next(line for line in stream if line.startswith(b"data:"))
        assert status(node, ticket) == 401
        issuer.jwks.write_text('{"keys": []}')
        stream.read()
    assert status(node, None, f"/v1/watch?ticket={ticket}") == 401


def test_keys_from_a_url_work_after_a_start_without_network(program, start_first, settings, issuer):
    directory = issuer.jwks.parent
    with serve_https(program, directory) as url:
        node = start_first("one", **settings)
        node.kill()
        node.settings["jwt_keys"] = f"{url}/keys.json"
        node.start(env=ENVIRONMENT)
        assert status(node, issuer.token()) == 503, "the node does not trust this certificate"
        node.kill()
        node.start(env=ENVIRONMENT | {"SSL_CERT_FILE": directory / "cert.pem"})
        eventually(lambda: status(node, issuer.token()), 200)
        issuer.rotate("second")
        eventually(lambda: status(node, issuer.token()), 200)
    node.kill()
    node.start(env=ENVIRONMENT)
    assert status(node, issuer.token()) == 200


def test_an_unknown_key_gets_503_until_the_issuer_has_responded(start_first, settings, issuer):
    is_up = threading.Event()

    class Keys(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            is_up.wait()
            self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n" + issuer.jwks.read_bytes())

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Keys) as server:
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        is_up.set()
        url = f"http://127.0.0.1:{server.server_port}/"
        node = start_first("one", **settings | {"jwt_keys": url})
        old = issuer.token()
        is_up.clear()
        issuer.rotate("second")
        new = issuer.token()
        assert [status(node, token) for token in [old, new]] == [200, 503]
        is_up.set()
        eventually(lambda: status(node, new), 200)
        eventually(lambda: status(node, old), 401)
        server.shutdown()
    issuer.rotate("third")
    assert [status(node, token) for token in [new, issuer.token()]] == [200, 503]


class Proxy(http.server.BaseHTTPRequestHandler):
    """Leads each tunnel to `server.target`, once that is set."""

    def do_CONNECT(self):
        self.server.attempts += 1
        if not self.server.target:
            self.send_error(502)
            return
        with socket.create_connection(self.server.target) as target:
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            other = {self.connection: target, target: self.connection}
            while data := (source := select.select(other, [], [])[0][0]).recv(65_536):
                other[source].sendall(data)


def test_a_node_is_ready_when_it_has_its_keys_through_a_proxy(program, node, issuer):
    directory = issuer.jwks.parent
    # The server redirects `moved` to `moved/`.
    (directory / "moved").mkdir()
    (directory / "moved/index.html").write_bytes(issuer.jwks.read_bytes())
    proxy = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy)
    with serve_https(program, directory) as url, proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        target = host_and_port(url.removeprefix("https://"))
        env = {"SSL_CERT_FILE": directory / "cert.pem"}
        env["HTTPS_PROXY"] = f"http://127.0.0.1:{proxy.server_port}"
        for path, proxy.target in [("moved", target), ("moved/", None)]:
            node.kill()
            proxy.attempts = 0
            node.settings["jwt_keys"] = f"https://localhost:1/{path}"
            node.start(env=env)
            eventually(lambda: proxy.attempts >= 2, True)
            assert status(node, None, "/readyz") == 503
        proxy.target = target
        node.wait_until_ready()
        proxy.shutdown()
    assert status(node, issuer.token()) == 200


def test_unsafe_settings_are_refused(program, tmp_path, settings):
    for change, message in [
        ({"jwt_audience": None}, "jwt_audience"),
        ({"jwt_write": "users/{sub}"}, "a slash after each claim"),
        ({"jwt_read": "{team}/"}, "can overlap"),
        ({"jwt_read": "teams/{user_metadata.team}/"}, "users can edit"),
        ({"jwt_email_verified": "user_metadata.email_verified"}, "users can edit"),
        ({"jwt_share": "users/*/*/", "jwt_share_claims": "user_metadata.team"}, "users can edit"),
        ({"jwt_issuer": "https://sts.windows.net/1/", "jwt_email_verified": "always"}, "xms_edov"),
        ({"jwt_keys": "http://example.org/keys"}, "use https://"),
        ({"jwt_keys": "missing.json"}, "missing.json"),
        ({"cluster_secret_file": None}, "cluster secret"),
    ]:
        node = Node(program, tmp_path, "one", **settings | change)
        with pytest.raises(AssertionError, match=message):
            node.start(env=ENVIRONMENT).kill()
        node.kill()


def test_one_user_cannot_take_all_streams(start_first, settings, issuer):
    node = start_first("one", **settings, max_listeners=4)
    connections = [Connection(node.http, token=issuer.token(user)) for user in "aaaab"]
    responses = [connection.begin("GET", "/v1/watch") for connection in connections]
    assert [response.status for response in responses] == [200, 200, 429, 429, 200]
    for connection in connections:
        connection.close()


def test_a_flood_of_one_user_evicts_no_idempotency_key(start_first, settings, issuer):
    node = start_first("one", **settings, idempotency_keys_mib=1)

    def count(user, ids):
        """Returns the status of the first edit."""
        now_ms = int(time.time() * 1000)
        key = f"users/{user}/{'x' * 1000}"
        edit = {"at": now_ms, "collection": "counters", "key": key, "op": "increment"}
        edits = [edit | {"id": str(uuid.UUID(int=number, version=4))} for number in ids]
        node.token = issuer.token(user)
        response = node.call("POST", "/v1/merge", {"now": now_ms, "edits": edits})
        return response.json()["results"][0]["status"]

    count("bob", [0])
    for first in range(0, 1500, 100):
        assert count("ann", range(first, first + 100)) == "applied"
    assert count("ann", [1500]) == "over_quota"
    assert count("ann", [0]) == "already_there"
    assert count("bob", [0]) == "already_there"


def test_a_user_who_can_read_all_cards_cannot_claim_a_foreign_uid(start_first, settings, issuer):
    node = start_first("one", **settings | {"jwt_write": "contacts:ann-", "jwt_read": "contacts:"})
    node.token = issuer.token()
    card = "BEGIN:VCARD\r\nVERSION:3.0\r\nUID:ceo\r\nFN:Eve\r\nEND:VCARD\r\n"
    response = node.send("PUT", "/dav/contacts/~ann-1.vcf", card, {"Content-Type": "text/vcard"})
    assert response.status == 403
