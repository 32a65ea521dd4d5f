"""Concurrency with tasks. `_sync/runtime.py` has the same names for threads."""

import asyncio
from asyncio import Event, Task, create_task, current_task, sleep
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Mapping
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Generic, TypeVar
from weakref import WeakKeyDictionary, ref

import anyio

from .._error import GrapevineError

__all__ = ["Event", "Reader", "Sessions", "Workers", "shield", "sleep", "wait_for"]

T = TypeVar("T")

# One variable serves all clients, because a context never frees its variables.
_SESSIONS: ContextVar[Mapping["Sessions", "Session"]] = ContextVar("grapevine_sessions")


@dataclass
class Session:
    token: str | None = None
    task: Callable[[], object] = field(default_factory=lambda: ref(current_task()))


class Sessions:
    """Each task has its own session, which begins with the token of the task that created it."""

    def __init__(self, initial_token: str | None = None) -> None:
        self._initial_token = initial_token

    @property
    def current(self) -> Session:
        session = _SESSIONS.get({}).get(self)
        if session is None or session.task() is not current_task():
            session = self.current = Session(session.token if session else self._initial_token)
        return session

    @current.setter
    def current(self, session: Session) -> None:
        _SESSIONS.set(WeakKeyDictionary({**_SESSIONS.get({}), self: session}))


class Workers:
    def __init__(self) -> None:
        self._tasks: set[Task[object]] = set()

    def spawn(self, function: Callable[[], Coroutine[None, None, T]]) -> Task[T]:
        task = create_task(function())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def run_or_undo(
        self, function: Callable[[], Coroutine[None, None, T]], undo: Callable[[T], Awaitable[None]]
    ) -> T:
        """If the caller is cancelled, `function` goes on, and `undo` gets its result."""

        async def undo_later() -> None:
            with suppress(GrapevineError):
                await undo(await task)

        task = self.spawn(function)
        try:
            return await asyncio.shield(task)
        except asyncio.CancelledError:
            self.spawn(undo_later)
            raise

    async def cancel(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)


class Reader(Generic[T]):
    """Reads in a task of its own, because cancelling a generator would end it."""

    def __init__(self, items: AsyncIterator[T], workers: Workers) -> None:
        self._items, self._workers = items, workers
        self._pending: Task[T | None] | None = None

    async def read(self) -> T | None:
        """Returns `None` at the end, or if the workers are cancelled."""
        task = self._pending = self._pending or self._workers.spawn(self._next)
        await asyncio.wait([task])
        self._pending = None
        return None if task.cancelled() else task.result()

    async def _next(self) -> T | None:
        return await anext(self._items, None)


async def wait_for(event: Event, timeout_s: float) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            await event.wait()


def shield(timeout_s: float) -> anyio.CancelScope:
    """Gives clean-up a limited time. Without this, AnyIO (Starlette) cancels each of its steps."""
    return anyio.move_on_after(timeout_s, shield=True)
