"""The errors of the client."""

from typing import Any

import httpx

_NOTHING_WRITTEN = {"behind", "clock-off", "damaged", "no-replica", "overloaded"}
_HAS_WAITED = {"not-converged", "unconfirmed"}


class GrapevineError(Exception):
    """A failed request. `kind` is the end of the problem's `type`, or `unreachable`."""

    def __init__(self, message: str, kind: str = "unreachable", status: int = 0) -> None:
        super().__init__(message)
        self.kind = kind
        self.status = status
        # With `schema-violation`: the `path` and the `reason` of each error.
        self.errors: list[dict[str, str]] = []
        # Waiting does not correct a bad access token.
        self.is_throttled = status == 429 and kind != "too-many-attempts"
        self.retry_after_s = 0
        is_outage = kind == "unreachable" or status >= 500
        self.is_retryable = self.is_throttled or (is_outage and kind not in _HAS_WAITED)
        self.may_have_happened = status >= 500 and kind not in _NOTHING_WRITTEN


class BatchError(GrapevineError):
    """Some writes or edits failed, and the others happened. `results` has one for each."""

    results: list[dict[str, Any]]


class LeaseLost(Exception):
    """The holder must stop its work, because another one may get the lease."""


def check_batch(results: list[dict[str, Any]]) -> list[dict[str, Any]]:
    for index, result in enumerate(results):
        if problem := result.get("problem"):
            error = BatchError(f"writes[{index}] failed: {problem.get('detail')}", "batch")
            error.results, error.may_have_happened = results, True
            raise error
    return results


def check_merge(results: list[dict[str, Any]]) -> list[dict[str, Any]]:
    for index, result in enumerate(results):
        if result["status"] not in {"applied", "already_there", "lost", "gone"}:
            reason = result.get("why", result["status"])
            error = BatchError(f"edits[{index}] was refused: {reason}", result["status"])
            error.results, error.may_have_happened = results, True
            error.errors = result.get("errors", [])
            raise error
    return results


def from_response(response: httpx.Response) -> GrapevineError:
    status = response.status_code
    if "problem+json" not in response.headers.get("Content-Type", ""):
        # A 404 from a proxy without a route does not mean that the key is missing.
        kind = "unreachable" if status == 404 or status >= 500 else "unknown"
        error = GrapevineError(f"{response.url} responded with status {status}", kind, status)
    else:
        problem = response.json()
        kind = problem.get("type", "unknown").rpartition(":")[2]
        error = GrapevineError(problem.get("detail", kind), kind, status)
        error.errors = problem.get("errors", [])
    if (seconds := response.headers.get("Retry-After", "")).isdecimal():
        error.retry_after_s = int(seconds)
    return error
