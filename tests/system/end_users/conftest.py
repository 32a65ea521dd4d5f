"""A login service that signs JWTs with PyJWT, and nodes that accept them."""

import json
import time

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec


class Issuer:
    """Its public keys are in the file `jwks`."""

    def __init__(self, directory):
        self.jwks = directory / "keys.json"
        self.rotate("first")

    def rotate(self, key_id, algorithm="ES256", key=None, **parameters):
        """Replaces the key."""
        self.key_id = key_id
        self.algorithm = algorithm
        self.key = key or ec.generate_private_key(ec.SECP256R1())
        self.jwk = jwt.get_algorithm_by_name(algorithm).to_jwk(self.key.public_key(), as_dict=True)
        self.jwk |= {"kid": key_id, "alg": algorithm} | parameters
        self.jwks.write_text(json.dumps({"keys": [{"kty": "future"}, self.jwk]}))

    def token(self, sub="ann", *, key=None, header=None, **changes):
        """A claim that is None is left out."""
        claims = {"iss": "login", "aud": ["app"], "sub": sub, "exp": time.time() + 600} | changes
        claims = {name: value for name, value in claims.items() if value is not None}
        header = {"kid": self.key_id, "alg": self.algorithm} | (header or {})
        key = self.key if key is None else key
        return jwt.api_jws.encode(json.dumps(claims).encode(), key, headers=header)


@pytest.fixture
def issuer(tmp_path):
    return Issuer(tmp_path)


@pytest.fixture
def settings(issuer, secret):
    return {
        "cluster_secret_file": secret,
        "heartbeat_ms": 100,
        "jwt_issuer": "login",
        "jwt_audience": "app",
        "jwt_keys": issuer.jwks,
        "jwt_write": "users/{sub}/",
        "jwt_read": "teams/{org.teams}/",
    }


@pytest.fixture
def node(start_first, settings):
    return start_first("one", **settings)
