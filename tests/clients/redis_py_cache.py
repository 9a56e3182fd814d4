# redis-py's client-side cache, which needs RESP3 and CLIENT TRACKING.
import sys
import time
from unittest import TestCase

from redis import Redis
from redis.cache import CacheConfig

expect = TestCase()
url = f"redis://{sys.argv[1]}"
writer = Redis.from_url(url)
reader = Redis.from_url(url, protocol=3, cache_config=CacheConfig())
key = "redis_py_cache.py"

for value in [b"first", b"second", b"third"]:
    writer.set(key, value)
    # run.sh ends a program whose cache stays stale.
    while reader.get(key) != value:
        time.sleep(0.001)
    expect.assertEqual(reader.get(key), value)
    expect.assertEqual(reader.get_cache().size, 1)

reader.delete(key)
expect.assertIsNone(reader.get(key))
