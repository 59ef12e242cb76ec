"""A mock payment provider on loopback, which keeps its ledger in memory.

    python3 provider.py [PORT]

POST /charge  {"key", "card", "amount"}  charges once per key, and declines the card "expired"
POST /cancel  {"key"}                    refunds the key's charge, or prevents it
GET  /ledger                             returns the payment of each key
"""

import json
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Lock
from typing import Any

Payment = dict[str, Any]

ledger: dict[str, Payment] = {}
ledger_lock = Lock()


def charge(key: str, card: str, amount: int) -> Payment:
    """A key that is already in the ledger is never charged, whatever its state."""
    if key not in ledger:
        if card == "expired":
            ledger[key] = {"state": "declined"}
        else:
            ledger[key] = {"state": "charged", "amount": amount, "receipt": f"r{len(ledger) + 1}"}
    return ledger[key]


def cancel(key: str) -> Payment:
    """An unknown key is recorded too, because its charge may still arrive."""
    payment = ledger.setdefault(key, {"state": "cancelled"})
    if payment["state"] == "charged":
        payment["state"] = "refunded"
    return payment


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        if self.path != "/ledger":
            return self.send_error(404)
        with ledger_lock:
            body = json.dumps(ledger)
        self.respond(body)

    def do_POST(self) -> None:
        if self.path not in ("/charge", "/cancel"):
            return self.send_error(404)
        try:
            request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            with ledger_lock:
                if self.path == "/charge":
                    payment = charge(request["key"], request["card"], int(request["amount"]))
                else:
                    payment = cancel(request["key"])
                body = json.dumps(payment)
        except (KeyError, TypeError, ValueError):
            return self.send_error(400)
        self.respond(body)

    def respond(self, body: str) -> None:
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body) + 1))
        self.end_headers()
        self.wfile.write(f"{body}\n".encode())


if __name__ == "__main__":
    port = int(sys.argv[1]) if len(sys.argv) > 1 else 7409
    with ThreadingHTTPServer(("127.0.0.1", port), Handler) as server:
        print(f"the provider listens on port {port}", flush=True)
        server.serve_forever()
