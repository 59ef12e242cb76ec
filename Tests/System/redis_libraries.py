"""Unmodified libraries that need Lua or pub/sub. Each function takes the URLs of all nodes."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import flask
from channels_redis.core import RedisChannelLayer
from channels_redis.pubsub import RedisPubSubChannelLayer
from django_redis.cache import RedisCache
from flask_limiter import Limiter

from System.processes import WAIT_SECONDS, expect
from System.redis_applications import HOUR, expect_error

THREADS = 8


def django_redis(urls: list[str]) -> None:
    """If its script fails, `incr` falls back to GET and SET, which loses concurrent increments."""
    caches = [RedisCache(url, {}) for url in urls]
    caches[0].set("hits", 0, HOUR)
    with ThreadPoolExecutor(THREADS) as pool:
        counts = sorted(pool.map(lambda n: caches[n % len(urls)].incr("hits"), range(200)))
    expect(counts, list(range(1, 201)), "the results of concurrent increments")
    expect(0 < caches[0].ttl("hits") <= HOUR, True, "the counter has a time to live")
    expect_error(ValueError, "not found", lambda: caches[0].incr("absent"))


def flask_limiter(urls: list[str]) -> None:
    """The sites on all nodes share one limit."""

    def site(url: str, strategy: str) -> tuple[Any, Any]:
        app = flask.Flask(__name__)
        app.add_url_rule("/", view_func=lambda: "page")
        options = {"storage_uri": url, "strategy": strategy, "headers_enabled": True}
        return app, Limiter(lambda: strategy, app=app, default_limits=["20/day"], **options)

    for strategy in ("fixed-window", "moving-window", "sliding-window-counter"):
        apps, limiters = zip(*(site(url, strategy) for url in urls))
        with ThreadPoolExecutor(THREADS) as pool:
            pages = pool.map(lambda app: app.test_client().get("/"), apps * 15)
            statuses = sorted(page.status_code for page in pages)
        expect(statuses, [200] * 20 + [429] * (len(statuses) - 20), strategy)
        limiters[0].reset()
        remaining = apps[-1].test_client().get("/").headers["X-RateLimit-Remaining"]
        expect(remaining, "19", f"{strategy} after a reset")


async def chat(kind: Any, urls: list[str]) -> None:
    layers = [kind(hosts=[url]) for url in urls]
    members = [(layer, await layer.new_channel()) for layer in layers]
    for layer, channel in members:
        await layer.group_add("room", channel)
    # The pub/sub layer does not wait for SUBSCRIBE to be confirmed, so early messages can be lost.
    for layer, channel in members:
        greeting = asyncio.create_task(layer.receive(channel))
        while not greeting.done():
            await layers[0].group_send("room", {"type": "hello"})
            await asyncio.wait([greeting], timeout=0.2)

    async def receive(layer: Any, channel: str) -> Any:
        while (message := await layer.receive(channel))["type"] == "hello":
            pass
        return message["text"]

    for number in range(20):
        await layers[0].group_send("room", {"type": "chat", "text": number})
    for member in members:
        expect([await receive(*member) for _ in range(20)], list(range(20)), "a group's messages")
    layer, channel = members[-1]
    await layer.group_discard("room", channel)
    await layers[0].group_send("room", {"type": "chat", "text": "for the group"})
    await layers[0].send(channel, {"type": "chat", "text": "direct"})
    expect(await receive(layer, channel), "direct", "the next message after leaving the group")
    for layer in layers:
        await layer.flush()


def channels_core(urls: list[str]) -> None:
    asyncio.run(asyncio.wait_for(chat(RedisChannelLayer, urls), WAIT_SECONDS))


def channels_pubsub(urls: list[str]) -> None:
    asyncio.run(asyncio.wait_for(chat(RedisPubSubChannelLayer, urls), WAIT_SECONDS))
