"""Each login of the guide's table works with the settings of its row.

The tokens have the headers and claims that these logins document, with invented values.
"""

import json
import re
import time
import tomllib
from pathlib import Path
from urllib.parse import quote

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa

GUIDE = Path(__file__).parents[3] / "docs/guides/end-users.md"
PLACEHOLDERS = {
    "API_IDENTIFIER": "https://api.example.org",
    "CLIENT_ID": "client-1",
    "DOMAIN": "login.example.org",
    "POOL_ID": "eu-west-1_pool",
    "PROJECT_ID": "project-1",
    "REALM": "main",
    "REGION": "eu-west-1",
    "TENANT_ID": "tenant-1",
}
ID = "3f2b8c1e-5d47-4a90-b6e2-7c01d9a4e855"
EMAIL = "Kim@example.org"
VERIFIED = {"email": EMAIL, "email_verified": True}
TOKENS = {
    "Apple": {
        "iss": "https://appleid.apple.com",
        "aud": "client-1",
        "sub": "000321.7c01d9a4e8553f2b8c1e5d474a90b6e2.0915",
        "email": EMAIL,
        "email_verified": "true",
        "is_private_email": "false",
        "nonce_supported": True,
    },
    "Auth0": {
        "iss": "https://login.example.org/",
        "aud": ["https://api.example.org", "https://login.example.org/userinfo"],
        "sub": "auth0|7c01d9a4e8553f2b8c1e5d47",
        "azp": "client-1",
        "scope": "openid email",
        "https://example.org/meta": {"teams": ["red"]},
        **VERIFIED,
    },
    # The test adds the claims that the guide gives.
    "Clerk": {
        "iss": "https://login.example.org",
        "sub": "user_2kim",
        "azp": "https://app.example.org",
        "sid": "sess_2kim",
        "fva": [7, -1],
        "v": 2,
    },
    "Cognito": {
        "iss": "https://cognito-idp.eu-west-1.amazonaws.com/eu-west-1_pool",
        "sub": ID,
        "client_id": "client-1",
        "cognito:groups": ["red"],
        "token_use": "access",
        "scope": "openid email",
        "username": "kim",
    },
    "Entra": {
        "iss": "https://login.microsoftonline.com/tenant-1/v2.0",
        "aud": "client-1",
        "sub": "Kq7-x_9mZ3Lw0aT5",
        "oid": ID,
        "tid": "tenant-1",
        "scp": "access",
        "ver": "2.0",
        "email": EMAIL,
        "xms_edov": True,
    },
    "Firebase": {
        "iss": "https://securetoken.google.com/project-1",
        "aud": "project-1",
        "sub": "Kq7x9mZ3Lw0aT5",
        "user_id": "Kq7x9mZ3Lw0aT5",
        "firebase": {"identities": {"email": [EMAIL]}, "sign_in_provider": "password"},
        **VERIFIED,
    },
    "Keycloak": {
        "iss": "https://login.example.org/realms/main",
        "aud": "account",
        "sub": ID,
        "azp": "client-1",
        "typ": "Bearer",
        "realm_access": {"roles": ["red"]},
        **VERIFIED,
    },
    "Supabase": {
        "iss": "https://project-1.supabase.co/auth/v1",
        "aud": "authenticated",
        "sub": ID,
        "role": "authenticated",
        "email": EMAIL,
        "phone": "",
        "is_anonymous": False,
        "app_metadata": {"provider": "email", "teams": ["red"]},
        "user_metadata": VERIFIED,
    },
}
HEADERS = {"Apple": {"typ": None}, "Cognito": {"typ": None}, "Clerk": {"cat": "cl_1", "oiat": 1}}
# The claims that have the value "red".
TEAMS = {
    "Auth0": "https://example.org/meta.teams",
    "Cognito": "cognito:groups",
    "Keycloak": "realm_access.roles",
    "Supabase": "app_metadata.teams",
}
# After each of these changes, the address of a token must not count.
UNVERIFIED = {
    "Apple": [{"email_verified": "false"}],
    "Entra": [{"xms_edov": False}, {"xms_edov": "0"}, {"xms_edov": None, "email_verified": True}],
    "Supabase": [{"email": "", "is_anonymous": True}, {"email": "eve@example.org"}],
}


def settings_of_guide():
    """Returns the settings of each login."""
    logins = {}
    for row in re.findall(r"^\| \w+ \|.*`https:.*", GUIDE.read_text(), re.MULTILINE):
        filled = re.sub(r"\b[A-Z_]{5,}\b", lambda word: PLACEHOLDERS[word[0]], row)
        name, _, issuer, _, audience, other = [cell.strip(" `") for cell in filled.split("|")[1:-1]]
        logins[name] = {"jwt_issuer": issuer, "jwt_audience": audience} | tomllib.loads(other)
    return logins


def claims_of_clerk():
    """Returns the claims of the guide, as Clerk fills them in."""
    template = re.search(r'\{"aud".*', GUIDE.read_text())[0]
    template = template.replace("{{user.primary_email_address}}", EMAIL)
    return json.loads(template.replace('"{{user.email_verified}}"', "true"))


def status(node, token, method, key, body=None):
    node.token = token
    return node.send(method, f"/v1/maps/{quote(key, safe='')}", body).status


def test_the_guide_has_each_login():
    assert settings_of_guide().keys() == TOKENS.keys()


@pytest.mark.parametrize("login", TOKENS)
def test_a_user_signs_in_and_gets_the_shares_for_their_claims(login, start_first, settings, issuer):
    if login == "Supabase":
        issuer.rotate("1", "ES256", ec.generate_private_key(ec.SECP256R1()), key_ops=["verify"])
    else:
        issuer.rotate("1", "RS256", rsa.generate_private_key(65537, 2048), use="sig")
    team = TEAMS.get(login, "teams")
    settings |= settings_of_guide()[login] | {"jwt_read": f"teams/{{{team}}}/"}
    node = start_first("one", **settings, jwt_share="users/*/*/", jwt_share_claims=f"email,{team}")
    claims = TOKENS[login] | (claims_of_clerk() if login == "Clerk" else {})

    def token(**changes):
        payload = claims | {"iat": int(time.time()), "exp": int(time.time()) + 600} | changes
        payload = {name: value for name, value in payload.items() if value is not None}
        header = {"kid": "1"} | HEADERS.get(login, {})
        return jwt.encode(payload, issuer.key, issuer.algorithm, header)

    assert status(node, token(), "PUT", f"users/{claims['sub']}/1", {"text": "mine"}) == 201
    audience = settings.get("jwt_audience_claim", "aud")
    for value in [None, "other", []]:
        forged = token(**{"aud": settings["jwt_audience"]} | {audience: value})
        assert status(node, forged, "GET", f"users/{claims['sub']}/1") == 401

    for folder, member in {"address": "email:kim@example.org", "team": f"{team}:red"}.items():
        guard = {"members": {member: "read"}}
        assert status(node, token(sub="ann"), "PUT", f"users/ann/{folder}", guard) == 201
    # The records do not exist, so 404 means that the user may read them.
    has_address = "email" in claims
    assert status(node, token(), "GET", "users/ann/address/1") == (404 if has_address else 403)
    for key in ["users/ann/team/1", "teams/red/1"]:
        assert status(node, token(), "GET", key) == (404 if login in TEAMS else 403)
    for change in UNVERIFIED.get(login, [{"email_verified": False}, {"email_verified": None}]):
        assert status(node, token(**change), "GET", "users/ann/address/1") == 403


def test_each_setting_can_name_a_nested_claim_with_dots(start_first, settings, issuer):
    names = {
        "jwt_audience_claim": "https://example.org/meta.app",
        "jwt_email_verified": "https://example.org/meta.v1.0.is.verified",
        "jwt_read": "inbox/{email}/",
    }
    node = start_first("one", **settings | names)
    for proof, expected in [(True, 404), ("1", 404), (False, 403), (None, 403)]:
        meta = {"app": "app", "v1": {"0": {}}, "v1.0": {"is.verified": proof}}
        token = issuer.token(
            aud=None, email="kim@example.org", **{"https://example.org/meta": meta}
        )
        assert status(node, token, "GET", "inbox/kim@example.org/1") == expected
