"""Keeps the requests of schemathesis short."""

import re

import schemathesis


@schemathesis.hook
def before_call(_context, case, _kwargs):
    """Shortens valid waits, so that no request waits for a minute."""
    if case.query and re.fullmatch("[0-9]+(ms|s|m)?", str(case.query.get("wait"))):
        case.query["wait"] = "5ms"
