"""Writes, reads and conditionally updates a key through the HTTP API. It needs no package.

    python3 examples/python/with_http.py [URL]

The default URL is node 1 of deploy/quickstart. For a secure cluster, give an https URL, and set
KV_TOKEN to a token and SSL_CERT_FILE to the path of ca.crt.
"""

import json
import os
import sys
from typing import Any
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request, urlopen

url = sys.argv[1] if len(sys.argv) > 1 else "http://127.0.0.2:8401"


def call(method: str, key: str, value: bytes | None = None, if_match: str | None = None) -> Any:
    request = Request(f"{url}/v1/kv/default/{quote(key, safe='')}", value, method=method)
    if token := os.environ.get("KV_TOKEN"):
        request.add_header("Authorization", f"Bearer {token}")
    if if_match:
        request.add_header("If-Match", if_match)
    return urlopen(request, timeout=30)


call("PUT", "cart/alice", b"tea").close()
with call("GET", "cart/alice") as response:
    cart, version = response.read(), response.headers["ETag"]
print("cart:", cart.decode())

# If-Match makes a write safe to retry, because only the first attempt finds this version.
for attempt in (1, 2):
    try:
        call("PUT", "cart/alice", cart + b",milk", if_match=version).close()
        print(f"attempt {attempt}: written")
    except HTTPError as error:
        if error.code != 412:
            raise
        print(f"attempt {attempt}:", json.load(error)["outcome"])

with call("GET", "cart/alice") as response:
    print("cart:", response.read().decode())
call("DELETE", "cart/alice").close()
