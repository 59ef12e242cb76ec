"""Unmodified job queues lose no acknowledged job while the leader is killed.

These requirements apply at full size. Celery, RQ, Dramatiq, Huey and Sidekiq each run 10,000 jobs
during six leader kills: exactly once with workers on a surviving node, and at least once with
`--redis-redeliver` and workers on every node. Their results, schedules and retries work, as do
Django Channels, Flask-Limiter and django-redis. BullMQ with delays, retries and flows, taskiq's
stream broker, and Huey's scheduler with jobs of 10 KB pass the run on a surviving node. The short
form has RQ and Dramatiq, with 200 jobs and one kill.
"""

import importlib
import signal
import time
from collections.abc import Callable

import pytest

from System.cluster import REDIS, Cluster
from System.job_queues import LIBRARIES, Application
from System.processes import seconds_until

pytestmark = pytest.mark.pypi

# The numbers of jobs and of leader kills.
FULL, SHORT = (10_000, 6), (200, 1)
# The time limit without any progress. An unconfirmed pop is redelivered after 30 s.
STALL_SECONDS = 90
QUEUES = [
    "rq",
    "dramatiq",
    pytest.param("celery", marks=pytest.mark.full),
    pytest.param("huey", marks=pytest.mark.full),
    pytest.param("sidekiq", marks=[pytest.mark.full, pytest.mark.debian("ruby-sidekiq")]),
]
# These run only with workers on a surviving node.
BULLMQ, TASKIQ, HUEY_SCHEDULER = (
    pytest.param(name, marks=pytest.mark.full) for name in ("bullmq", "taskiq", "huey_scheduler")
)


@pytest.fixture
def cluster(request, programs, port):
    mark = request.node.get_closest_marker("cluster")
    with Cluster(programs, port, has_redis=True, **(mark.kwargs if mark else {})) as cluster:
        cluster.start_all()
        with cluster.redis() as connection:
            assert connection.call("set", "first", 1) == "OK", "the write that creates the keyspace"
        yield cluster


@pytest.mark.full
@pytest.mark.parametrize(
    "name", ["django_redis", "flask_limiter", "channels_core", "channels_pubsub"]
)
def test_library(cluster, name):
    # The packages of this module exist only after the virtual environment has been created.
    check = getattr(importlib.import_module("System.redis_libraries"), name)
    check([f"redis://{cluster.address(node, REDIS)}/0" for node in cluster.ids])


@pytest.mark.parametrize("name", [*QUEUES, BULLMQ, TASKIQ])
def test_results_schedules_and_retries(cluster, name):
    with Application(cluster, LIBRARIES[name], "features") as application:
        application.start_workers(1)
        began, result = application.exercise(2)
        assert result == "PLAIN"

        def counts() -> list[int]:
            return [len(application.runs()[job]) for job in ("plain", "delayed", "flaky")]

        seconds_until(lambda: counts() == [1, 1, 2], "one run per job, and one retry")
        ((_, ran),) = application.runs()["delayed"]
        assert ran >= began + 1, "the delayed job ran early"


@pytest.mark.parametrize("name", [*QUEUES, BULLMQ, TASKIQ, HUEY_SCHEDULER])
def test_workers_on_a_surviving_node(cluster, name, is_short):
    """Forwarding is exactly-once, so the clients see no error and no job runs twice."""
    jobs, kills = SHORT if is_short else FULL
    with Application(cluster, LIBRARIES[name], "surviving") as application:
        application.start_workers(*[1] * (1 if is_short else 3))
        for kill in range(kills):
            kill_under_load(application, 2 + kill % 2, 1, jobs * (kill + 1) // kills)
        assert await_jobs(application, jobs) == [], "jobs that ran twice"
        assert not any(worker.has_exited for worker in application.workers), "a worker exited"


@pytest.mark.full
@pytest.mark.cluster(flags=["--redis-redeliver"])
@pytest.mark.parametrize("name", QUEUES)
def test_workers_on_every_node(cluster, name):
    """Each kill also takes the node of a worker and of the producer."""
    jobs, kills = FULL
    with Application(cluster, LIBRARIES[name], "redelivery") as application:
        application.start_workers(*cluster.ids)
        for kill in range(kills):
            leader = 1 + kill % 3
            kill_under_load(application, leader, leader, jobs * (kill + 1) // kills)
            application.supervise(leader)
        await_jobs(application, jobs)
        used = {url for runs in application.runs().values() for url, _ in runs}
        assert used == set(map(application.url, cluster.ids)), "the nodes whose workers ran jobs"


def kill_under_load(application: Application, leader: int, producer_node: int, end: int) -> None:
    """Enqueue the jobs up to `end`. Kill the leader while the producer and workers are busy."""
    cluster, first = application.cluster, application.acknowledged()
    cluster.move_leader("redis", leader)
    earlier_runs, quarter = application.run_count(), (end - first) // 4
    producer = application.start_producer(producer_node, end)

    def is_busy() -> bool:
        has_run = application.run_count() > earlier_runs
        return has_run and application.acknowledged() > first + quarter

    await_progress(application, is_busy)
    assert is_busy(), "the jobs stalled before the kill"
    cluster.stop_node(leader, signal.SIGKILL)
    acknowledged, runs = application.acknowledged(), application.run_count()
    print(f"killed node {leader}, the leader, after {acknowledged} jobs and {runs} runs")
    if producer_node == leader:
        producer.close()
        producer = application.start_producer(leader % 3 + 1, end)
    await_progress(application, lambda: producer.has_exited)
    assert application.acknowledged() == end, "the producer failed"
    # The workers catch up, so that the kills are spread over all runs.
    await_progress(application, lambda: application.run_count() >= end - quarter)
    cluster.start_node(leader)
    cluster.wait_ready()


def await_progress(application: Application, is_done: Callable[[], bool]) -> None:
    """Return when `is_done`, or when no job has been enqueued or run for STALL_SECONDS."""
    progress, deadline = -1, 0.0
    while not is_done():
        application.cluster.check()
        if progress != (progress := application.acknowledged() + application.run_count()):
            deadline = time.monotonic() + STALL_SECONDS
        if time.monotonic() > deadline:
            return
        # A stall can last long, and each probe reads the records of all jobs.
        time.sleep(0.02 if time.monotonic() < deadline - STALL_SECONDS + 2 else 0.5)


def await_jobs(application: Application, jobs: int) -> list[str]:
    """Require that every job runs, and return those that ran more than once."""
    await_progress(application, lambda: len(application.runs()) >= jobs)
    runs = application.runs()
    lost = [number for number in range(jobs) if str(number) not in runs]
    repeated = [name for name in runs if len(runs[name]) > 1]
    print(f"{jobs} jobs acknowledged, {len(lost)} lost, {len(repeated)} ran more than once")
    assert lost == [], "acknowledged jobs that never ran"
    return repeated
