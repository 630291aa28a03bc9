"""redis-py's pubsub() on the channels of keyspace notifications: whoever listens hears of changes."""

import os

import redis


def receive(listener, count):
    """The next messages: their kinds, channels and contents."""
    messages = []
    while len(messages) < count:
        message = listener.get_message(timeout=20)
        assert message, f"{messages}, and no more"
        messages.append((message["type"], message["channel"], message["data"]))
    return messages


for protocol in (2, 3):
    client = redis.from_url(os.environ["REDIS_URL"], protocol=protocol)
    client.config_set("notify-keyspace-events", "KEA")
    listener = client.pubsub()

    listener.subscribe("__keyevent@0__:expired", "__keyspace@0__:job")
    listener.psubscribe("__keyspace@0__:task:*")
    assert receive(listener, 3) == [
        ("subscribe", b"__keyevent@0__:expired", 1),
        ("subscribe", b"__keyspace@0__:job", 2),
        ("psubscribe", b"__keyspace@0__:task:*", 3),
    ]

    client.incr("job")
    client.set("other", "text")
    client.set("task:1", "text", px=100)
    assert receive(listener, 5) == [
        ("message", b"__keyspace@0__:job", b"incrby"),
        ("pmessage", b"__keyspace@0__:task:1", b"set"),
        ("pmessage", b"__keyspace@0__:task:1", b"expire"),
        ("pmessage", b"__keyspace@0__:task:1", b"expired"),
        ("message", b"__keyevent@0__:expired", b"task:1"),
    ]

    listener.ping("here")
    assert receive(listener, 1) == [("pong", None, b"here")]

    listener.unsubscribe("__keyspace@0__:job")
    listener.punsubscribe()
    assert receive(listener, 2) == [
        ("unsubscribe", b"__keyspace@0__:job", 2),
        ("punsubscribe", b"__keyspace@0__:task:*", 1),
    ]
    client.set("job", "text")
    client.set("task:1", "text", px=100)
    assert receive(listener, 1) == [("message", b"__keyevent@0__:expired", b"task:1")]

    listener.unsubscribe()
    assert receive(listener, 1) == [("unsubscribe", b"__keyevent@0__:expired", 0)]
    listener.close()
    client.delete("job", "other")
