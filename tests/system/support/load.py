"""Runs clients during an upgrade. A client has `run(stopping)`, and counts its `rounds`."""

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

from .sandbox import until

# Each client makes at least this many rounds in each step of an upgrade.
ROUNDS_PER_STEP = 10


@contextlib.contextmanager
def load(clients):
    """Runs the clients. Yields a function that waits until each has made some more rounds."""
    stopping = threading.Event()
    with ThreadPoolExecutor(len(clients)) as pool:
        running = [pool.submit(client.run, stopping) for client in clients]

        def let_clients_work():
            goals = [(client, client.rounds + ROUNDS_PER_STEP) for client in clients]

            def is_done():
                has_failed = any(future.done() for future in running)
                return has_failed or all(client.rounds >= goal for client, goal in goals)

            until("the clients", is_done)

        try:
            yield let_clients_work
        finally:
            stopping.set()
        for future in running:
            future.result()
