"""redis-py's client-side cache: values are read once, until a client of any node changes them."""

from __future__ import annotations

import os
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import redis
from redis.cache import CacheConfig, TrackingMode

url = os.environ["REDIS_URL"]
node = redis.from_url(url)
others = [redis.from_url(other, decode_responses=True) for other in os.environ["REDIS_URLS"].split(",")]


def requests() -> int:
    """The number of requests that the node has received, including this one."""
    return int(node.info("stats")["total_commands_processed"])


def await_value(cache: redis.Redis, key: str, value: str | None) -> None:
    """Waits for a change by another client, which arrives within milliseconds."""
    end = time.monotonic() + 20
    while cache.get(key) != value:
        assert time.monotonic() < end, f"the cached value of {key} is out of date"
        time.sleep(0.001)


def count(cache: redis.Redis, key: str) -> None:
    """The client's own changes are visible at once."""
    for number in range(200):
        cache.set(key, number)
        assert cache.get(key) == str(number)


def use(cache: redis.Redis) -> None:
    cache.set("a", 0)
    assert cache.get("a") == "0"
    before = requests()
    assert [cache.get("a") for _ in range(100)] == ["0"] * 100
    assert requests() == before + 1, "these values come from the cache"

    count(cache, "a")
    # Several connections share the cache.
    with ThreadPoolExecutor(4) as threads:
        list(threads.map(partial(count, cache), ["t1", "t2", "t3", "t4"]))

    for other in others:
        for number in range(20):
            other.set("a", f"other {number}")
            await_value(cache, "a", f"other {number}")
        other.rename("a", "b")
        await_value(cache, "a", None)
        await_value(cache, "b", "other 19")
        other.set("b", "short", px=50)
        await_value(cache, "b", None)
        for empty in (other.flushall, partial(other.swapdb, 0, 1)):
            other.set("a", "full")
            await_value(cache, "a", "full")
            empty()
            await_value(cache, "a", None)

    # After the loss of its connections, the client starts with an empty cache.
    cache.set("a", "before")
    assert cache.get("a") == "before"
    node.client_kill_filter(skipme=True)
    others[0].set("a", "after")
    await_value(cache, "a", "after")


for config in (
    CacheConfig(),
    CacheConfig(tracking_mode=TrackingMode.OPTIN, cache_predicate=lambda command, keys: True),
    CacheConfig(tracking_mode=TrackingMode.OPTOUT),
):
    with redis.from_url(url, protocol=3, decode_responses=True, cache_config=config) as cache:
        use(cache)
