"""Client for Grapevine, a replicated store. Begin with `Client`."""

from ._batch import Write
from ._client import Client
from ._error import BatchError, GrapevineError, LeaseLost
from ._feed import Feed
from ._lease import Lease

__all__ = ["BatchError", "Client", "Feed", "GrapevineError", "Lease", "LeaseLost", "Write"]
