"""Client for Grapevine, a replicated store. Begin with `Client`."""

from ._client import Client
from ._error import GrapevineError, LeaseLost
from ._feed import Feed
from ._lease import Lease

__all__ = ["Client", "Feed", "GrapevineError", "Lease", "LeaseLost"]
