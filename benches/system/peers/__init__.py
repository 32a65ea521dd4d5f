"""Compares Grapevine with other databases."""
