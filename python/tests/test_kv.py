"""The key-value map, with Redis' semantics, and its locks."""

from __future__ import annotations

import asyncio
import threading
import time
import unittest
import unittest.mock
from typing import Any

from helpers import PATIENT, directory, until
from ukehi import RejectedError
from ukehi.kv import AsyncKeyValue, FencedError, KeyValue, KeyValueError, LockLostError, LockTimeoutError
from ukehi.kv._codec import encode, pack, unpack

NEXT_TOKEN, REMOVE_FENCE = 7, 8
"""Commands of kv/src/format.md."""


class Commands(unittest.TestCase):
    def test_the_map_implements_redis_commands_and_recovers(self) -> None:
        path = directory(self)
        with KeyValue(id=1, data_dir=path, settings=PATIENT) as map:
            self.assertEqual((map.get("a"), map.set("a", "1"), map.get("a")), (None, True, b"1"))
            self.assertEqual(
                (map.set("a", "x", only="if-absent"), map.set("b", "x", only="if-present")), (False, False)
            )
            self.assertEqual((map.incr("a"), map.incrby("a", -5), map.incrby("new", 1 << 40)), (2, -3, 1 << 40))
            self.assertEqual((map.append("text", "ab"), map.append("text", b"\xff"), map.strlen("text")), (2, 3, 3))
            map.mset({f"key-{number:04}": str(number) for number in range(1500)})
            self.assertEqual(len(list(map.scan("key-*"))), 1500)
            self.assertEqual(map.mget(["key-0007", "b"]), [b"7", None])
            self.assertEqual((map.exists("a", "b", "text"), map.dbsize()), (2, 1503))
            self.assertEqual((map.getdel("text"), map.getdel("text"), map.delete("new", "b")), (b"ab\xff", None, 1))
            with self.assertRaisesRegex(KeyValueError, "the value is not a 64-bit integer"):
                map.set("text", "ab")
                map.incr("text")
            with self.assertRaisesRegex(TypeError, "key is 5: expected bytes or str"):
                map.get(5)  # type: ignore[arg-type]
        with KeyValue(id=1, data_dir=path, settings=PATIENT) as map:
            self.assertEqual(map.get("a"), b"-3")

    def test_keys_expire(self) -> None:
        with KeyValue(id=1, data_dir=None, settings=PATIENT) as map:
            start = time.monotonic()
            map.set("short", "x", expires_in=0.2)
            map.set("long", "x", expires_in=60)
            short, long = map.ttl("short"), map.ttl("long")
            passed = 1.1 * (time.monotonic() - start)  # the cluster's time may run a tenth faster
            self.assertTrue((short > 0 or passed >= 0.2) and short <= 0.2, f"{short} s are left after {passed} s")
            self.assertTrue(min(59, 60 - passed) < long <= 60, f"{long} s are left after {passed} s")
            self.assertEqual((map.persist("long"), map.ttl("long"), map.ttl("none")), (True, -1, -2))
            self.assertEqual((map.expire("long", 60), map.expire("none", 60)), (True, False))
            until("the key has expired", lambda: map.get("short") is None)


class Locks(unittest.TestCase):
    def test_one_thread_holds_a_lock_at_a_time(self) -> None:
        inside: list[int] = []
        with KeyValue(id=1, data_dir=None, settings=PATIENT) as map:

            def work(number: int) -> None:
                for _ in range(5):
                    with map.lock("report", expires_in=3600):
                        inside.append(number)
                        time.sleep(0.001)
                        self.assertEqual(inside, [number])
                        inside.remove(number)
                done.append(number)

            done: list[int] = []
            threads = [threading.Thread(target=work, args=(number,)) for number in range(4)]
            for thread in threads:
                thread.start()
            for thread in threads:
                thread.join()
            self.assertEqual(sorted(done), [0, 1, 2, 3])

    def test_a_late_write_is_refused(self) -> None:
        with KeyValue(id=1, data_dir=None, settings=PATIENT) as map:
            late = map.lock("report", expires_in=0.1)
            late.acquire()
            map.set("report", "first", fence=late)
            with map.lock("report", expires_in=3600) as lock:  # once the other one has expired
                self.assertGreater(lock.token, late.token)
                map.set("report", "second", fence=lock, expires_in=60)
                for expires_in in (None, 60):
                    with self.assertRaisesRegex(FencedError, "another process has taken the lock since"):
                        map.set("report", "late", fence=late, expires_in=expires_in)
                with self.assertRaisesRegex(LockTimeoutError, "the lock report was not free within 0.1 s"):
                    map.lock("report", timeout=0.1).acquire()
                with self.assertRaisesRegex(LockLostError, "has expired, and another process may hold it"):
                    late.release()
                lock.extend(60)
            self.assertEqual(map.get("report"), b"second")
            with self.assertRaisesRegex(FencedError, "the lock was released"):
                map.set("report", "late", fence=lock)

    def test_holders_in_other_languages_fence_off_late_writes(self) -> None:
        with KeyValue(id=1, data_dir=None, settings=PATIENT) as map, map.lock("report", expires_in=3600) as late:
            map.node.propose(pack(NEXT_TOKEN, b"lock:report"))  # as the npm package does when it takes the lock
            with self.assertRaises(FencedError):
                map.set("report", "late", fence=late)

    def test_a_lock_leaves_no_fence_behind(self) -> None:
        with KeyValue(id=1, data_dir=None, settings=PATIENT) as map:

            def has_fence() -> bool:
                removed = [map.node.propose(pack(REMOVE_FENCE, name)).result for name in (b"report", b"lock:report")]
                return any(unpack(it) for it in removed)

            with map.lock("report", expires_in=3600):
                pass
            self.assertFalse(has_fence())
            expired = map.lock("report", expires_in=0.1)
            expired.acquire()
            until("the lock has expired", lambda: not map.exists("lock:report"))
            with self.assertRaises(LockLostError):
                expired.release()
            self.assertFalse(has_fence())

    def test_without_a_fence_the_lock_is_not_taken(self) -> None:
        with KeyValue(id=1, data_dir=None, settings=PATIENT) as map:
            fences = [(0, NEXT_TOKEN, str(number).encode()) for number in range(1 << 16)]
            map.node.propose(b"\2" + encode(([], fences)))
            with self.assertRaisesRegex(KeyValueError, "there are too many fences"):
                map.lock("report").acquire()
            self.assertEqual(map.exists("lock:report"), 0)

    def test_lost_answers_leave_no_lock_behind(self) -> None:
        with KeyValue(id=1, data_dir=None, settings=PATIENT) as map:
            propose, count = map.node.propose, 0

            def lose_some(command: bytes) -> Any:
                nonlocal count
                count += 1
                outcome = propose(command)
                if count % 3 == 1:
                    raise RejectedError("unknown-outcome")
                return outcome

            with unittest.mock.patch.object(map.node, "propose", lose_some):
                for _ in range(4):
                    with map.lock("report", expires_in=3600, timeout=120):
                        self.assertEqual(map.exists("lock:report"), 1)
            self.assertGreater(count, 10)
            self.assertEqual(map.dbsize(), 0)

    def test_a_signal_leaves_no_lock_behind(self) -> None:
        with KeyValue(id=1, data_dir=None, settings=PATIENT) as map:
            propose = map.node.propose
            signals = [KeyboardInterrupt()]

            def interrupt(command: bytes) -> Any:
                outcome = propose(command)
                if signals:
                    raise signals.pop()
                return outcome

            with unittest.mock.patch.object(map.node, "propose", interrupt), self.assertRaises(KeyboardInterrupt):
                map.lock("report", expires_in=3600).acquire()
            self.assertEqual(map.dbsize(), 0)

    def test_names_are_limited(self) -> None:
        map = KeyValue(id=1, data_dir=None, settings=PATIENT)
        for name in ("", "a" * 251):
            with self.assertRaisesRegex(TypeError, "expected 1 to 250 bytes"):
                map.lock(name)


class AsyncMap(unittest.IsolatedAsyncioTestCase):
    async def test_it_has_the_same_methods(self) -> None:
        async with AsyncKeyValue(id=1, data_dir=None, settings=PATIENT) as map:
            await map.mset({"a": "1", "b": "2"})
            self.assertEqual([key async for key in map.scan()], [b"a", b"b"])
            async with map.lock("lock", expires_in=3600) as lock:
                self.assertTrue(await map.set("a", "2", fence=lock))
            self.assertEqual((await map.incr("a"), await map.ttl("a")), (3, -1))

    async def test_a_cancelled_task_leaves_no_lock_behind(self) -> None:
        async with AsyncKeyValue(id=1, data_dir=None, settings=PATIENT) as map:
            propose, is_proposed = map.node.propose, asyncio.Event()

            async def propose_slowly(command: bytes) -> Any:
                outcome = await propose(command)
                is_proposed.set()
                await asyncio.sleep(0.05)
                return outcome

            with unittest.mock.patch.object(map.node, "propose", propose_slowly):
                taking = asyncio.create_task(map.lock("report", expires_in=3600).acquire())
                await is_proposed.wait()
                taking.cancel()
                with self.assertRaises(asyncio.CancelledError):
                    await taking
            lock = map.lock("report", expires_in=3600, timeout=120)
            await lock.acquire()
            releasing = asyncio.create_task(lock.release())
            await asyncio.sleep(0)
            releasing.cancel()
            with self.assertRaises(asyncio.CancelledError):
                await releasing
            async with map.lock("report", expires_in=3600, timeout=120):
                pass

    def test_no_method_is_missing(self) -> None:
        def names(kind: type) -> set[str]:
            return {name for name in vars(kind) if not name.startswith("_")}

        self.assertEqual(names(KeyValue), names(AsyncKeyValue))
