"""Huey, which pops with BRPOP and reads its schedule with a Lua script."""

from huey import RedisHuey

from System.queue_apps import DELAY_SECONDS, RESULT_SECONDS, URL, job

huey = RedisHuey(url=URL)
task = huey.task(retries=1)(job)


def enqueue(name: str) -> None:
    task(name)


def exercise() -> object:
    task.schedule(("delayed",), delay=DELAY_SECONDS)
    task("flaky")
    return task("plain").get(blocking=True, timeout=RESULT_SECONDS)
