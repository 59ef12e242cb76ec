"""Celery, with the store as its broker and its result backend."""

from celery import Celery, group

from System.processes import expect
from System.queue_apps import (
    DELAY_SECONDS,
    MAY_LOSE_NODE,
    RECOVERY_SECONDS,
    RESULT_SECONDS,
    URL,
    job,
)

app = Celery(broker=URL, backend=URL)
if MAY_LOSE_NODE:
    # A worker discards its prefetched jobs with its connection. By default, they return in an hour.
    app.conf.task_acks_late = True
    app.conf.broker_transport_options = {
        "visibility_timeout": RECOVERY_SECONDS,
        "unacked_mutex_expire": RECOVERY_SECONDS,
        "unacked_restore_throttle": 1,
    }
task = app.task(job, autoretry_for=[RuntimeError], default_retry_delay=DELAY_SECONDS)


def enqueue(name: str) -> None:
    task.delay(name)


def exercise() -> object:
    task.apply_async(["delayed"], countdown=DELAY_SECONDS)
    expect(task.delay("flaky").get(RESULT_SECONDS), "FLAKY", "the result of a retry")
    expect(group(task.s(name) for name in "ab")().get(RESULT_SECONDS), ["A", "B"], "a group")
    # Remote control is a broadcast through pub/sub.
    expect(len(app.control.ping(timeout=RESULT_SECONDS, limit=1)), 1, "replies to a ping")
    return task.delay("plain").get(RESULT_SECONDS)
