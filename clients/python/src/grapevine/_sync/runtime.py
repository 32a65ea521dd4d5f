"""Concurrency with threads. `_async/runtime.py` has the same names for tasks."""

from collections.abc import Callable, Iterator
from contextlib import nullcontext
from dataclasses import dataclass
from threading import Event, Thread, local
from time import sleep
from typing import Generic, TypeVar

__all__ = ["Event", "Reader", "Sessions", "Workers", "shield", "sleep", "wait_for"]

T = TypeVar("T")


@dataclass
class Session:
    token: str | None = None


class Sessions(local):
    """Each thread has its own session, because a token does not cover concurrent requests."""

    def __init__(self, initial_token: str | None = None) -> None:
        self.current = Session(initial_token)


class Workers:
    def spawn(self, function: Callable[[], None]) -> None:
        Thread(target=function, daemon=True).start()

    def run_or_undo(self, function: Callable[[], T], undo: Callable[[T], None]) -> T:
        return function()

    def cancel(self) -> None:
        """A thread cannot be cancelled. It ends with its request."""


class Reader(Generic[T]):
    def __init__(self, items: Iterator[T], workers: Workers) -> None:
        self._items = items

    def read(self) -> T | None:
        return next(self._items, None)


def wait_for(event: Event, timeout_s: float) -> None:
    event.wait(timeout_s)


def shield(timeout_s: float) -> nullcontext[None]:
    """A thread needs no protection from cancellation."""
    return nullcontext()
