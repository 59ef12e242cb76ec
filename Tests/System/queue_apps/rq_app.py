"""RQ, which keeps results in streams and controls its workers through pub/sub."""

from datetime import timedelta

from redis import Redis
from rq import Queue, Retry, Worker
from rq.command import send_shutdown_command

from System.processes import seconds_until
from System.queue_apps import DELAY_SECONDS, RESULT_SECONDS, URL, job

store = Redis.from_url(URL, socket_timeout=RESULT_SECONDS)
queue = Queue(connection=store)


def enqueue(name: str) -> None:
    queue.enqueue(job, name)


def exercise() -> object:
    # RQ rounds the time of a scheduled job down to a second.
    delayed = queue.enqueue_in(timedelta(seconds=DELAY_SECONDS + 1), job, "delayed")
    flaky = queue.enqueue(job, "flaky", retry=Retry(max=1))
    result = queue.enqueue(job, "plain").latest_result(timeout=RESULT_SECONDS)
    delayed.latest_result(timeout=RESULT_SECONDS)
    seconds_until(lambda: flaky.is_finished, "the retry")
    (worker,) = Worker.all(store)
    send_shutdown_command(store, worker.name)
    seconds_until(lambda: not Worker.count(store), "the worker to obey a shutdown command")
    return result.return_value
