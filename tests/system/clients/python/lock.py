"""redis-py's lock: one holder at a time, and none for longer than it said."""

import os
import threading
import time

import redis
from redis.exceptions import LockNotOwnedError

client = redis.from_url(os.environ["REDIS_URL"])

lock = client.lock("report", timeout=10)
assert lock.acquire()
assert lock.locked() and lock.owned()
assert not client.lock("report", timeout=10).acquire(blocking=False)
assert lock.extend(20) and 20 < client.ttl("report") <= 30
assert lock.reacquire() and client.ttl("report") <= 10
lock.release()
assert not lock.locked()

# A holder that does not come back in time has lost the lock, and is told so.
late = client.lock("report", timeout=0.2)
assert late.acquire()
with client.lock("report", timeout=10, sleep=0.02, blocking_timeout=5) as next_one:
    assert next_one.owned()
    try:
        late.release()
        raise AssertionError("somebody else's lock was released")
    except LockNotOwnedError:
        pass
    assert next_one.owned()

# Ten threads count up what has no lock of its own.
count = 0


def work():
    global count
    with client.lock("count", timeout=30, sleep=0.005):
        seen = count
        time.sleep(0.002)
        count = seen + 1


threads = [threading.Thread(target=work) for _ in range(10)]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
assert count == 10, count
