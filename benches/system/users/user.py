"""The requests that both users send."""

import time
import uuid
from urllib.parse import quote

from ..common import TOKEN_HEADER

# Longer than that of the nodes.
TIMEOUT_S = 40


def now_ms():
    return int(time.time() * 1_000)


def path_of(collection, key):
    return f"{collection}/{quote(key, safe='')}"


class User:
    """One connection through nginx, with its session. It repeats no request."""

    def __init__(self, nginx, address, token):
        self.connection = nginx.connect(address, timeout=TIMEOUT_S, token=token)
        self.session = {}

    def call(self, method, path, body=None):
        response = self.connection.call(method, f"/v1/{path}", body, self.session)
        if token := response.headers[TOKEN_HEADER]:
            self.session = {TOKEN_HEADER: token}
        return response

    def merge(self, *edits):
        """Sends offline edits, and returns their results."""
        edits = [{"id": str(uuid.uuid4()), "at": now_ms()} | edit for edit in edits]
        return self.call("POST", "merge", {"now": now_ms(), "edits": edits}).json()["results"]
