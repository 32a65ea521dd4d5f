"""Client for Grapevine, an offline-first database. Begin with `Client` or `AsyncClient`."""

from ._async.client import AsyncClient
from ._async.feed import AsyncFeed
from ._async.lease import AsyncLease
from ._batch import Edit, Write, edit_group
from ._error import BatchError, GrapevineError, LeaseLost
from ._sync.client import Client
from ._sync.feed import Feed
from ._sync.lease import Lease

__all__ = [
    "AsyncClient",
    "AsyncFeed",
    "AsyncLease",
    "BatchError",
    "Client",
    "Edit",
    "Feed",
    "GrapevineError",
    "Lease",
    "LeaseLost",
    "Write",
    "edit_group",
]
