"""A cache with redis-py: values go after their time, and many are read and written at once."""

import os
import time

import redis

cache = redis.from_url(os.environ["REDIS_URL"], decode_responses=True)
assert cache.ping()
assert cache.info()["role"] == "master"

# A value that is worth keeping for a minute, and one for a moment.
cache.setex("page:/", 60, "<h1>Home</h1>")
cache.set("page:/news", "<h1>News</h1>", px=300)
assert 0 < cache.ttl("page:/") <= 60
assert cache.getex("page:/", ex=600) == "<h1>Home</h1>"
assert cache.ttl("page:/") > 60
end = time.monotonic() + 10
while cache.exists("page:/news"):
    assert time.monotonic() < end, "the page does not expire"
    time.sleep(0.02)
assert cache.mget("page:/", "page:/news") == ["<h1>Home</h1>", None]

# Whoever comes first fills in what is missing.
assert cache.set("page:/news", "first", ex=60, nx=True)
assert cache.set("page:/news", "second", ex=60, nx=True) is None
assert cache.get("page:/news") == "first"

# A pipeline is a transaction, unless it is told not to be one.
for transaction in (True, False):
    with cache.pipeline(transaction=transaction) as pipeline:
        pipeline.delete("hits").incr("hits").expire("hits", 60).incrby("hits", 4).ttl("hits")
        deleted, *counted, ttl = pipeline.execute()
        assert counted == [1, True, 5] and 0 < ttl <= 60, counted


def take_one(pipeline):
    """Sells a ticket, unless somebody else has sold one since the number was read."""
    left = int(pipeline.get("tickets"))
    pipeline.multi()
    pipeline.set("tickets", left - 1)


cache.set("tickets", 10)
for _ in range(3):
    cache.transaction(take_one, "tickets")
assert cache.get("tickets") == "7"

# All pages are out of date.
assert sorted(cache.scan_iter("page:*")) == ["page:/", "page:/news"] == sorted(cache.keys("page:*"))
assert cache.unlink(*cache.scan_iter("page:*")) == 2
assert cache.exists("page:/") == 0
