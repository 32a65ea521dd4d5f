"""The parts of `record_fixtures.py`, one module for each subject."""
