# Generated from _async by generate_sync.py. Do not edit.
"""Leases. The local clock decides when one is lost, so no response is needed for that."""

import os
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from itertools import count
from threading import Lock
from urllib.parse import quote
from uuid import uuid4

import httpx

from .._error import GrapevineError, LeaseLost
from .collections import KeyValues, Maps
from .runtime import Event, Sessions, Workers, shield, wait_for
from .transport import Transport, path

_MAX_WAIT_S = 60
_WAIT_MARGIN_S = 15
# Timers stop while the machine is suspended, so a holder reads its clock at least this often.
_CLOCK_CHECK_PERIOD_S = 0.1


def _uptime() -> float:
    """Reads a monotonic clock that goes on while the machine is suspended."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    if sys.platform == "darwin":
        return time.clock_gettime(time.CLOCK_MONOTONIC)
    return time.monotonic()


class Lease:
    """A held lease. `token` is its fencing token, and `kv` and `maps` make fenced writes."""

    def __init__(self, transport: Transport, name: str, token: int, ttl: int) -> None:
        self.name, self.token, self.ttl = name, token, ttl
        self._transport = transport
        self._pid = os.getpid()
        self._ended, self._lock = Event(), Lock()
        # Other threads and tasks must observe the writes of the last holder too.
        sessions = Sessions(transport.sessions.current.token)
        sessions.current = transport.sessions.current
        fenced = replace(transport, sessions=sessions, write_headers=self._fence)
        self.kv, self.maps = KeyValues(fenced), Maps(fenced)
        self._workers = Workers()
        # The lease began at an unknown moment of `acquire`, so its time counts from a renewal.
        self._renewed_at = _uptime()

    @property
    def lost(self) -> bool:
        """True, for good, once a renewal is refused or none succeeded for two thirds of `ttl`."""
        # After a fork, only the parent holds the lease.
        if self._pid != os.getpid():
            return True
        if _uptime() >= self._deadline():
            self._ended.set()
        return self._ended.is_set()

    def check(self) -> None:
        """Raises `LeaseLost` if the work must stop."""
        if self.lost:
            raise LeaseLost(f"the lease {self.name} is no longer held")

    def sleep(self, seconds: float) -> None:
        """Pauses, but raises `LeaseLost` as soon as the lease is lost."""
        end = _uptime() + seconds
        while not self.lost and _uptime() < end:
            left = min(end, self._deadline()) - _uptime()
            wait_for(self._ended, min(left, _CLOCK_CHECK_PERIOD_S))
        self.check()

    def _deadline(self) -> float:
        return self._renewed_at + self.ttl * 2 / 3

    def _fence(self) -> dict[str, str]:
        self.check()
        name = quote(self.name, safe="")
        return {"Grapevine-Lease": name, "Grapevine-Fencing-Token": str(self.token)}

    def _start(self) -> None:
        url = path("leases", self.name, "renew")
        try:
            self._transport.send("POST", url, json={"token": self.token})
        except BaseException as error:
            # After a failed request, `_acquire` may get the same lease again.
            if not isinstance(error, GrapevineError):
                self._release()
            raise
        self._workers.spawn(self._keep_renewing)

    def _keep_renewing(self) -> None:
        # A slow node may hang, or only wait for a new leader. So attempts overlap.
        with suppress(LeaseLost):
            for index in count(self._transport.preferred):
                self.sleep(self._renewed_at + self.ttl / 3 - _uptime())
                self._workers.spawn(partial(self._renew, index))
                self.sleep(self.ttl / 15)

    def _renew(self, index: int) -> None:
        url, sent_at = path("leases", self.name, "renew"), _uptime()
        try:
            # The copy keeps renewals from moving other requests to another node.
            replace(self._transport).send_to(index, "POST", url, json={"token": self.token})
            with self._lock:
                if not self.lost:
                    self._renewed_at = max(self._renewed_at, sent_at)
        except GrapevineError as error:
            if not error.is_retryable:
                self._ended.set()

    def _release(self) -> None:
        if self._pid != os.getpid():
            return
        self._ended.set()
        url = path("leases", self.name, "release")
        # If the release fails, the lease expires.
        with shield(self.ttl), suppress(GrapevineError):
            self._workers.cancel()
            self._transport.send("POST", url, json={"token": self.token})


def _acquire(transport: Transport, name: str, holder: str, ttl: int, wait: bool) -> Lease:
    url, key = path("leases", name, "acquire"), f"retry-{uuid4()}"
    wait_s = _MAX_WAIT_S if wait else 0
    body = {"holder": holder, "ttl": ttl, "wait": wait_s}
    headers, timeout = {"Idempotency-Key": key}, wait_s + _WAIT_MARGIN_S
    request = partial(transport.send, "POST", url, json=body, headers=headers, timeout=timeout)

    def accept(granted: httpx.Response) -> Lease:
        session = transport.sessions.current
        session.token = granted.headers.get("Grapevine-Token", session.token)
        return Lease(transport, name, granted.json()["token"], ttl)

    def release(granted: httpx.Response) -> None:
        accept(granted)._release()

    while True:
        try:
            # A node keeps a cancelled request in its queue, and grants the lease to it later.
            granted = transport.workers.run_or_undo(request, release)
            lease = accept(granted)
            lease._start()
            if not lease.lost:
                return lease
        except GrapevineError as error:
            can_wait = error.is_retryable or error.kind == "lease-not-held"
            if not wait or not can_wait or error.kind == "behind":
                raise


@contextmanager
def hold(transport: Transport, name: str, holder: str, ttl: int, wait: bool) -> Iterator[Lease]:
    lease = _acquire(transport, name, holder, ttl, wait)
    try:
        yield lease
        lease.check()
    finally:
        lease._release()
