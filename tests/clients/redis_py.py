# redis-py's strings, times to live, pipelines, WATCH, scans and Lock, with RESP2 and RESP3.
import sys
import threading
import time
from unittest import TestCase

import redis

expect = TestCase()
URL = f"redis://{sys.argv[1]}"


def strings(client):
    key = "redis_py:string"
    client.delete(key)
    expect.assertIsNone(client.get(key))
    expect.assertTrue(client.set(key, b"\x00\r\n\xff"))
    expect.assertEqual(client.get(key), b"\x00\r\n\xff")
    expect.assertIsNone(client.set(key, "other", nx=True))
    expect.assertEqual(client.set(key, "new", get=True), b"\x00\r\n\xff")
    expect.assertEqual(client.append(key, "er"), 5)
    expect.assertEqual(client.getrange(key, 1, 3), b"ewe")
    expect.assertEqual(client.getdel(key), b"newer")
    expect.assertEqual(client.exists(key), 0)
    expect.assertEqual(client.incrby(key, 5), 5)
    expect.assertEqual(client.incrbyfloat(key, 0.5), 5.5)
    with expect.assertRaisesRegex(redis.ResponseError, "not an integer"):
        client.incr(key)


def times_to_live(client):
    key = "redis_py:ttl"
    client.set(key, "value")
    expect.assertEqual(client.ttl(key), -1)
    expect.assertTrue(client.expire(key, 100))
    expect.assertIn(client.ttl(key), range(90, 101))
    expect.assertTrue(client.persist(key))
    expect.assertEqual(client.pttl(key), -1)
    client.set(key, "value", px=50)
    time.sleep(0.1)
    expect.assertIsNone(client.get(key))
    expect.assertEqual(client.ttl(key), -2)


def pipelines(client):
    keys = [f"redis_py:pipeline:{i}" for i in range(100)]
    with client.pipeline(transaction=False) as pipeline:
        for key in keys:
            pipeline.set(key, key).get(key)
        replies = pipeline.execute()
    expect.assertEqual(replies[1::2], [key.encode() for key in keys])
    expect.assertEqual(client.mget(keys), replies[1::2])
    expect.assertEqual(client.delete(*keys), 100)

    with client.pipeline() as transaction:
        transaction.set("redis_py:pipeline", 1).incr("redis_py:pipeline").get("redis_py:pipeline")
        expect.assertEqual(transaction.execute(), [True, 2, b"2"])


# redis-py writes a whole pipeline before it reads. If that got stuck, it would send the INCR again.
def long_pipeline():
    counter, key = "redis_py:long:counter", "redis_py:long:" + "k" * 100
    with redis.Redis.from_url(URL, socket_timeout=30) as client:
        client.delete(counter)
        client.set(key, "v" * 100)
        with client.pipeline(transaction=False) as pipeline:
            pipeline.incr(counter)
            for _ in range(200_000):
                pipeline.get(key)
            expect.assertEqual(pipeline.execute(), [1] + [b"v" * 100] * 200_000)
        expect.assertEqual(client.get(counter), b"1")
        client.delete(counter, key)


# Two threads add by reading, watching and writing. No addition may get lost.
def watch(client):
    key = "redis_py:watch"
    client.set(key, 0)

    def add(pipeline):
        value = int(pipeline.get(key))
        pipeline.multi()
        pipeline.set(key, value + 1)

    in_threads(2, lambda: [client.transaction(add, key) for _ in range(10)])
    expect.assertEqual(client.get(key), b"20")

    with client.pipeline() as pipeline:
        pipeline.watch(key)
        client.set(key, "touched")
        pipeline.multi()
        pipeline.set(key, "lost")
        with expect.assertRaises(redis.WatchError):
            pipeline.execute()


def scans(client):
    keys = {f"redis_py:scan:{i}".encode() for i in range(500)}
    with client.pipeline(transaction=False) as pipeline:
        for key in keys:
            pipeline.set(key, "")
        pipeline.execute()
    expect.assertEqual(set(client.scan_iter("redis_py:scan:*", count=50)), keys)
    client.delete(*keys)


# Two threads add to a plain number while they hold the lock.
def locks(client):
    name = "redis_py:lock"
    client.delete(name)
    added = []

    def add():
        for _ in range(5):
            with client.lock(name, timeout=10, sleep=0.01) as lock:
                before = len(added)
                lock.extend(5)
                expect.assertGreater(client.pttl(name), 12_000)
                lock.reacquire()
                expect.assertLessEqual(client.pttl(name), 10_000)
                added.append(before)

    in_threads(2, add)
    expect.assertEqual(added, list(range(10)))

    lost = client.lock(name, timeout=10)
    expect.assertTrue(lost.acquire(blocking=False))
    expect.assertFalse(client.lock(name).acquire(blocking=False))
    client.set(name, "another owner")
    with expect.assertRaises(redis.exceptions.LockNotOwnedError):
        lost.extend(5)
    with expect.assertRaises(redis.exceptions.LockNotOwnedError):
        lost.release()


# Runs the same work in several threads and raises what one of them raised.
def in_threads(count, work):
    errors = []

    def guarded():
        try:
            work()
        except BaseException as error:  # noqa: BLE001 - the main thread raises it
            errors.append(error)

    threads = [threading.Thread(target=guarded) for _ in range(count)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    for error in errors:
        raise error


for protocol in 2, 3:
    with redis.Redis.from_url(URL, protocol=protocol) as client:
        for check in strings, times_to_live, pipelines, watch, scans, locks:
            check(client)
long_pipeline()
