"""A visit counter for Flask: see docs/tutorials/visit-counter.md."""

from flask import Flask

from grapevine import Client

app = Flask(__name__)
client = Client("localhost:7801", "localhost:7802", "localhost:7803", write_concern=2)


@app.get("/")
def visit() -> str:
    return f"Visits: {client.counters.increment('visits')}\n"
