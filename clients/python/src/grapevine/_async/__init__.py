"""The client for asyncio. After a change, run `generate_sync.py`."""
