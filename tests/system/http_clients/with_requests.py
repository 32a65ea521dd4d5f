"""Sends one request with requests: METHOD URL JSON."""

import json
import sys

import requests

method, url, body = sys.argv[1:]
response = requests.request(method, url, json=json.loads(body) if body else None, stream=True)
for line in response.iter_lines():
    print(line.decode(), flush=True)
response.raise_for_status()
