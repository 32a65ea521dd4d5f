"""One elected worker of several: see docs/tutorials/one-worker.md."""

import sys

from grapevine import Client, GrapevineError, LeaseLost

PAGES = 10
name = sys.argv[1]
client = Client("localhost:7801", "localhost:7802", "localhost:7803", write_concern=2)

while True:
    try:
        with client.lease("report", holder=name, ttl=3) as lease:
            done = int(lease.kv.get("report/pages") or 0)
            for page in range(done + 1, PAGES + 1):
                lease.sleep(0.3)  # Your work goes here.
                lease.kv.put("report/pages", str(page))
                print(f"{name} wrote page {page}", flush=True)
        break
    except (LeaseLost, GrapevineError) as error:
        if isinstance(error, GrapevineError) and not error.is_retryable:
            raise
        print(f"{name} waits for another turn: {error}", flush=True)
