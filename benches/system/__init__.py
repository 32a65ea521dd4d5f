"""Benchmarks that run real nodes. benches/README.md lists them."""
