"""Sends requests with requests. test_default_settings.py describes the input and the output."""

import json
import sys

import requests

for request in sys.stdin:
    method, url, body = request.removesuffix("\n").split("\t")
    response = requests.request(method, url, json=json.loads(body) if body else None, stream=True)
    response.raise_for_status()
    print(next((line for line in response.iter_lines() if b"{" in line), b"").decode(), flush=True)
