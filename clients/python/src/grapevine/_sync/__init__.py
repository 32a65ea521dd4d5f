"""The client for threads. Only `runtime` is written by hand."""
