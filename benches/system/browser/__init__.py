"""The local copy in Chromium, beside PouchDB and RxDB with CouchDB."""
