#!/usr/bin/env python3
"""Writes the keys of fill.lua to etcd, 1,000 in a transaction. Usage: etcd_fill.py PORT KEYS"""

import http.client
import json
import sys
from base64 import b64encode

port, keys = map(int, sys.argv[1:])
connection = http.client.HTTPConnection("127.0.0.1", port)
for first in range(0, keys, 1000):
    pairs = ((b"key:%012d" % key, b"%050d%050d" % (key, key * 7919)) for key in range(first, min(first + 1000, keys)))
    puts = [{"requestPut": {"key": b64encode(key).decode(), "value": b64encode(value).decode()}} for key, value in pairs]
    connection.request("POST", "/v3/kv/txn", json.dumps({"success": puts}))
    response = connection.getresponse()
    text = response.read()
    if response.status != 200:
        sys.exit(text)
