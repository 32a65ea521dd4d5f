"""The local copy in Chromium, beside PouchDB with CouchDB."""
