"""Copies the receipts of all shops to PostgreSQL, and then deletes the old ones in Grapevine.

Shops write receipts as maps under `shops/NAME/receipts/ID`. Run this in the head office:

    pip install ./clients/python 'psycopg[binary]'
    export GRAPEVINE_TOKEN=...    # it must be allowed to write shops/
    python examples/receipts_to_postgres.py localhost:7801 postgresql:///office --keep-days 30

You can kill it at any moment. It waits for a hub that is down. If PostgreSQL fails, it exits, so
let a service manager start it again.

A shop must correct a receipt with PUT, because the hub may have deleted it already. A PUT brings
the whole receipt back. A PATCH would become a conflict, or a receipt with only the patched fields.
"""

import argparse
import json
import os
import re
import time
from datetime import UTC, datetime, timedelta
from urllib.parse import quote

import psycopg

from grapevine import Client, GrapevineError

RECEIPT_KEY = re.compile(r"shops/[^/]+/receipts/[^/]+")
# Unlike `jsonb`, `json` accepts every string. So a "\u0000" in one receipt cannot stop the export.
TABLES = """
    CREATE TABLE IF NOT EXISTS receipts (key text PRIMARY KEY, value json NOT NULL);
    CREATE TABLE IF NOT EXISTS receipts_position (token text);
    INSERT INTO receipts_position SELECT NULL WHERE NOT EXISTS (SELECT FROM receipts_position);
"""
UPSERT = "INSERT INTO receipts VALUES (%s, %s) ON CONFLICT (key) DO UPDATE SET value=excluded.value"


def to_json(fields):
    """Equal receipts get the same text."""
    return json.dumps(fields, sort_keys=True, ensure_ascii=False)


def export(hub, database):
    """Stores each page of changes in one transaction with its position."""
    (position,) = database.execute("SELECT token FROM receipts_position").fetchone()
    for page in hub.changes("maps", prefix="shops/", since=position):
        with database.transaction():
            for change in page["items"]:
                # A deletion has no value, so its receipt stays in PostgreSQL.
                if RECEIPT_KEY.fullmatch(change["key"]) and "value" in change:
                    database.execute(UPSERT, [change["key"], to_json(change["value"]["fields"])])
            database.execute("UPDATE receipts_position SET token = %s", [page["token"]])


def delete_if_exported(hub, database, key):
    """Deletes a receipt only if PostgreSQL has committed its current content."""
    path = f"/v1/maps/{quote(key, safe='')}"
    try:
        current = hub.request("GET", path)
        row = database.execute("SELECT value::text FROM receipts WHERE key = %s", [key]).fetchone()
        if row == (to_json(current.json()),):
            # If an edit has arrived since the GET, the hub refuses. The next round exports it.
            hub.request("DELETE", path, headers={"If-Match": current.headers["ETag"]})
    except GrapevineError as error:
        if error.kind not in ("not-found", "precondition-failed"):
            raise


def delete_old(hub, database, max_age):
    cutoff = datetime.now(UTC) - max_age
    for receipt in hub.maps.list("shops/"):
        is_old = datetime.fromisoformat(receipt["updated_at"]) < cutoff
        # PostgreSQL lacks the losing values of conflicts, so somebody must settle them first.
        if RECEIPT_KEY.fullmatch(receipt["key"]) and is_old and not receipt["conflicts"]:
            delete_if_exported(hub, database, receipt["key"])


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("hub", help="HTTP address of a hub")
    parser.add_argument("database", help="connection string of PostgreSQL")
    parser.add_argument("--keep-days", type=float, default=30, help="days after the last edit")
    parser.add_argument("--interval", type=float, default=60, help="seconds between two rounds")
    options = parser.parse_args()

    hub = Client(options.hub, token=os.environ.get("GRAPEVINE_TOKEN"))
    database = psycopg.connect(options.database, autocommit=True)
    # A second copy of this program waits here, because it could overwrite a row with an old value.
    database.execute("SELECT pg_advisory_lock(hashtext('receipts'))")
    database.execute(TABLES)
    while True:
        # A restored hub may lack our last deletions, and would refuse their session token.
        hub.session = None
        try:
            export(hub, database)
            delete_old(hub, database, timedelta(days=options.keep_days))
        except GrapevineError as error:
            if error.kind == "gone":
                print(f"Starting from the beginning: {error}", flush=True)
                database.execute("UPDATE receipts_position SET token = NULL")
            elif error.is_retryable:
                print(f"Waiting for the hub: {error}", flush=True)
            else:
                raise
        time.sleep(options.interval)


main()
