# redis-py's commands, transactions and scripts over several keys at once.
import sys
from unittest import TestCase

import redis

expect = TestCase()
client = redis.Redis.from_url(f"redis://{sys.argv[1]}", decode_responses=True)
a, b, c = keys = ["several_keys:a", "several_keys:b", "several_keys:c"]

client.delete(*keys)
expect.assertTrue(client.mset({a: 1, b: 2}))
expect.assertFalse(client.msetnx({b: 3, c: 3}))
expect.assertEqual(client.mget(keys), ["1", "2", None])
expect.assertTrue(client.rename(a, c))
expect.assertFalse(client.renamenx(c, b))
expect.assertEqual(client.mget(keys), [None, "2", "1"])

with client.pipeline() as transaction:
    transaction.incr(a).incr(b).delete(c)
    expect.assertEqual(transaction.execute(), [1, 3, 1])

with client.pipeline() as pipeline:
    pipeline.watch(a, b)
    client.set(b, "touched")
    pipeline.multi()
    pipeline.set(a, "lost")
    with expect.assertRaises(redis.WatchError):
        pipeline.execute()
expect.assertEqual(client.mget(keys), ["1", "touched", None])

swap = client.register_script("""
    local first, second = redis.call('GET', KEYS[1]), redis.call('GET', KEYS[2])
    redis.call('MSET', KEYS[1], second, KEYS[2], first)
    return {first, second}
""")
expect.assertEqual(swap(keys=[a, b]), ["1", "touched"])
expect.assertEqual(client.mget(keys), ["touched", "1", None])
