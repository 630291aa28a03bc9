"""The caches of Django and of Werkzeug's world, as their users know them."""

import os
import time
from concurrent.futures import ThreadPoolExecutor

import django
from cachelib import RedisCache
from django.conf import settings

settings.configure(
    CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": os.environ["REDIS_URL"]}}
)
django.setup()

from django.core.cache import cache  # noqa: E402 -- it needs the settings

cache.set("answer", {"value": 42}, timeout=60)
assert cache.get("answer") == {"value": 42}
assert 0 < cache.ttl("answer") <= 60
assert not cache.add("answer", 43) and cache.add("moment", 1, timeout=0.2)
assert cache.get_or_set("made", lambda: "once", timeout=60) == "once"
cache.set_many({"a": 1, "b": 2}, timeout=60)
assert cache.get_many(["a", "b", "none"]) == {"a": 1, "b": 2}
assert cache.incr("a") == 2 and cache.decr("b") == 1
cache.set("visits", 0, timeout=60)
with ThreadPoolExecutor(8) as visitors:
    list(visitors.map(lambda _: cache.incr("visits"), range(200)))
assert cache.get("visits") == 200 and cache.incr("new", ignore_key_check=True) == 1
try:
    cache.incr("none")
    raise AssertionError("there is no such counter")
except ValueError:
    pass
assert cache.touch("a", 600) and cache.ttl("a") > 60
assert cache.persist("a") and cache.ttl("a") is None
with cache.lock("nightly", timeout=10):
    assert cache.has_key("nightly")
end = time.monotonic() + 10
while cache.has_key("moment"):
    assert time.monotonic() < end, "the value does not expire"
    time.sleep(0.02)
assert cache.get("moment") is None
assert cache.delete_pattern("*") >= 4 and cache.get("a") is None

werkzeug = RedisCache(
    os.environ["REDIS_URL"].removeprefix("redis://").split(":")[0],
    key_prefix="werkzeug:",
    port=int(os.environ["REDIS_URL"].rsplit(":", 1)[1]),
)
assert werkzeug.set("page", "text", timeout=60) and not werkzeug.add("page", "other")
assert werkzeug.set_many({"x": 1, "y": 2}) == ["x", "y"]
assert werkzeug.get_dict("page", "x", "none") == {"page": "text", "x": 1, "none": None}
assert werkzeug.inc("x", 5) == 6
assert werkzeug.has("page") and werkzeug.delete("page") and not werkzeug.has("page")
assert werkzeug.clear() and werkzeug.get("x") is None
