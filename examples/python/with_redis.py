"""Counts visits, transfers money and takes a lock with redis-py (`pip install redis`).

    python3 examples/python/with_redis.py [URL]

The default URL is node 1 of deploy/quickstart. For a secure cluster, give a URL such as
'rediss://:TOKEN@127.0.0.2:9401?ssl_ca_certs=.quickstart/certs/ca.crt'.
"""

import sys
import uuid

import redis

url = sys.argv[1] if len(sys.argv) > 1 else "redis://127.0.0.2:9401"
store = redis.Redis.from_url(url, decode_responses=True)

store.set("greeting", "hello", ex=60)
print("greeting:", store.get("greeting"))
print("visits:", store.incr("visits"))


def transfer(pipeline: redis.client.Pipeline) -> None:
    """redis-py calls this again if another client changes the watched key before EXEC."""
    if int(pipeline.get("alice")) >= 30:
        pipeline.multi()
        pipeline.decrby("alice", 30)
        pipeline.incrby("bob", 30)


store.mset({"alice": 100, "bob": 0})
store.transaction(transfer, "alice")
print("balances:", *store.mget("alice", "bob"))

# redis-py's Lock needs Lua. DELIFEQ releases the lock only if this client still holds it.
owner = uuid.uuid4().hex
if store.set("lock", owner, nx=True, px=30_000):
    try:
        print("lock: acquired")
    finally:
        print("lock:", "released" if store.execute_command("DELIFEQ", "lock", owner) else "expired")
