"""Unmodified Redis clients and frameworks. Each function checks one round of typical use.

A function takes the server's URL. It uses new keys, so that rounds can run concurrently.
"""

import uuid
from collections.abc import Callable
from functools import partial
from typing import Any

import django
import flask
import flask_session
import redis
from django.conf import settings
from django.core.cache import cache
from django.http import HttpResponse
from django.test import Client, override_settings
from django.urls import path

from System.processes import Failure, expect, run

HOUR = 3600


def redis_cli(url: str) -> None:
    key = uuid.uuid4().hex
    for words, reply in (
        (("set", key, "41", "ex", HOUR), "OK"),
        (("-3", "incr", key), "42"),
        (("mget", key, key), "42\n42"),
        (("--scan", "--pattern", f"{key}*"), key),
        (("del", key), "1"),
    ):
        expect(run("redis-cli", "-e", "-u", url, *words).strip(), reply, f"redis-cli {words}")


def expect_error(kind: type[Exception], text: str, call: Callable[[], object]) -> None:
    try:
        call()
    except kind as error:
        expect(text in str(error), True, f"'{text}' in '{error}'")
    else:
        raise Failure(f"expected {kind.__name__} with '{text}'")


def redis_py(url: str, protocol: int) -> None:
    # from_url disables retries, which would hide a connection that the server has closed.
    with redis.Redis.from_url(url, protocol=protocol, client_name="check") as store:
        a, b, lock = (f"{uuid.uuid4().hex}/{name}" for name in ("a", "b", "lock"))
        expect(store.ping(), True, "PING")
        expect(store.client_getname() in ("check", b"check"), True, "CLIENT GETNAME")
        expect("redis_version" in store.info(), True, "redis_version in INFO")
        expect(store.config_get("databases"), {"databases": "16"}, "CONFIG GET")
        binary = bytes(range(256))
        expect([store.set(a, binary), store.get(a)], [True, binary], "a binary value")
        expect([store.set(b, "", ex=HOUR), store.get(b)], [True, b""], "an empty value")
        expect([0 < store.ttl(b) <= HOUR, store.ttl(a)], [True, -1], "TTL")
        expect(list(store.scan_iter(f"{a}*", count=1000)), [a.encode()], "SCAN")

        pipeline = store.pipeline(transaction=False).set(a, 0)
        for _ in range(20):
            pipeline.incr(a).get(a)
        replies = [reply for n in range(1, 21) for reply in (n, b"%d" % n)]
        expect(pipeline.execute(), [True, *replies], "a pipeline")

        transaction = store.pipeline().set(b, "text").incr(b).incr(a)
        first, failed, last = transaction.execute(raise_on_error=False)
        expect([first, type(failed), last], [True, redis.ResponseError, 21], "MULTI")
        with store.pipeline() as watcher:
            watcher.watch(a)
            store.incr(a)
            watcher.multi()
            expect_error(redis.WatchError, "changed", watcher.set(a, 0).execute)
        expect(store.get(a), b"22", "the value after an aborted EXEC")

        taken = [store.set(lock, owner, nx=True, ex=HOUR) for owner in "xy"]
        released = [store.execute_command("DELIFEQ", lock, owner) for owner in "yx"]
        expect([taken, released], [[True, None], [0, 1]], "a lock")
        expect_error(redis.ResponseError, "WRONGTYPE", partial(store.lpush, a, 1))
        expect(store.delete(a, b, lock), 2, "DEL")


def redis_py_lock(url: str) -> None:
    """`Lock` extends and releases with Lua scripts."""
    with redis.Redis.from_url(url) as store:
        name = uuid.uuid4().hex
        first, second = (store.lock(name, timeout=HOUR, blocking=False) for _ in range(2))
        expect([first.acquire(), second.acquire()], [True, False], "Lock.acquire")
        expect([first.extend(HOUR), store.ttl(name) > HOUR], [True, True], "Lock.extend")
        expect([first.reacquire(), store.ttl(name) <= HOUR], [True, True], "Lock.reacquire")
        store.delete(name)
        expect(second.acquire(), True, "Lock.acquire after the first holder has lost it")
        expect_error(redis.exceptions.LockNotOwnedError, "no longer owned", first.release)
        second.release()
        expect(store.exists(name), 0, "the key of a released lock")


def django_visit(request: Any) -> Any:
    request.session["visits"] = request.session.get("visits", 0) + 1
    return HttpResponse(str(request.session["visits"]))


def django_login(request: Any) -> Any:
    request.session.cycle_key()
    return django_visit(request)


def django_logout(request: Any) -> Any:
    request.session.flush()
    return HttpResponse("0")


settings.configure(
    ALLOWED_HOSTS=["testserver"],
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    ROOT_URLCONF=__name__,
    SECRET_KEY=uuid.uuid4().hex,
    SESSION_ENGINE="django.contrib.sessions.backends.cache",
)
django.setup()
urlpatterns = [path("", django_visit), path("login", django_login), path("logout", django_logout)]


def django_site(url: str, clears: bool = False) -> None:
    """With `clears`, it also empties the database."""
    backend = "django.core.cache.backends.redis.RedisCache"
    options = {"BACKEND": backend, "LOCATION": url, "KEY_PREFIX": uuid.uuid4().hex}
    with override_settings(CACHES={"default": options}):
        cache.set("user", {"name": "Alice"}, HOUR)
        expect(cache.get("user"), {"name": "Alice"}, "cache.get")
        expect([cache.add("n", 1), cache.add("n", 5)], [True, False], "cache.add")
        expect([cache.incr("n", 10), cache.decr("n")], [11, 10], "cache.incr")
        expect([cache.touch("n", None), cache.touch("absent")], [True, False], "cache.touch")
        many = {f"page/{n}": [n] for n in range(100)}
        cache.set_many(many, HOUR)
        expect(cache.get_many([*many, "absent"]), many, "cache.get_many")
        cache.delete_many(many)
        expect([cache.delete("user"), cache.has_key("page/0")], [True, False], "cache.delete")
        browser = Client()
        pages = [int(browser.get(page).content) for page in ("/", "/", "/login", "/logout", "/")]
        expect(pages, [1, 2, 3, 0, 1], "a Django session")
        if clears:
            expect([cache.clear(), cache.get("n")], [True, None], "cache.clear")


def flask_visit() -> str:
    flask.session["visits"] = flask.session.get("visits", 0) + 1
    return str(flask.session["visits"])


def flask_logout() -> str:
    flask.session.clear()
    return "0"


def flask_site(url: str) -> None:
    with redis.Redis.from_url(url) as store:
        site = flask.Flask(__name__)
        site.config.update(TESTING=True, SESSION_TYPE="redis", SESSION_REDIS=store)
        flask_session.Session(site)
        site.add_url_rule("/", view_func=flask_visit)
        site.add_url_rule("/logout", view_func=flask_logout)
        browser = site.test_client()
        pages = [int(browser.get(page).text) for page in ("/", "/", "/logout", "/")]
        expect(pages, [1, 2, 0, 1], "a Flask session")
        key = f"session:{browser.get_cookie('session').value}"
        expect(store.ttl(key) > HOUR, True, "the session has a time to live")


LIBRARIES: dict[str, Callable[[str], None]] = {
    "redis-py with RESP2": partial(redis_py, protocol=2),
    "redis-py with RESP3": partial(redis_py, protocol=3),
    "redis-py's Lock": redis_py_lock,
    "Django": django_site,
    "Flask-Session": flask_site,
}
APPLICATIONS: dict[str, Callable[[str], None]] = {"redis-cli": redis_cli, **LIBRARIES}
