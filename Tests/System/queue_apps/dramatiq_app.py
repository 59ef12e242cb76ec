"""Dramatiq, whose broker is one Lua script."""

import dramatiq
from dramatiq.brokers.redis import RedisBroker
from dramatiq.results import Results
from dramatiq.results.backends import RedisBackend

from System.queue_apps import (
    DELAY_SECONDS,
    MAY_LOSE_NODE,
    RECOVERY_SECONDS,
    RESULT_SECONDS,
    URL,
    job,
)

# Maintenance returns the jobs of dead workers. By default, one call in a thousand runs it.
recovery = {"heartbeat_timeout": RECOVERY_SECONDS * 1000, "maintenance_chance": 100_000}
broker = RedisBroker(url=URL, **(recovery if MAY_LOSE_NODE else {}))
broker.add_middleware(Results(backend=RedisBackend(url=URL)))
dramatiq.set_broker(broker)
actor = dramatiq.actor(job, store_results=True, min_backoff=100)


def enqueue(name: str) -> None:
    actor.send(name)


def exercise() -> object:
    actor.send_with_options(args=("delayed",), delay=DELAY_SECONDS * 1000)
    actor.send("flaky")
    return actor.send("plain").get_result(block=True, timeout=RESULT_SECONDS * 1000)
