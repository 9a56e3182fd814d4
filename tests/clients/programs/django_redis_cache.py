# django-redis, whose cache is in database 1. Two caches use two servers.
import os
from unittest import TestCase

import django
from django.conf import settings
from django.core.cache import caches
from redis import Redis


def cache_at(url):
    return {
        "BACKEND": "django_redis.cache.RedisCache",
        "LOCATION": f"{url}/1",
        "OPTIONS": {"CLIENT_CLASS": "django_redis.client.DefaultClient"},
    }


expect = TestCase()
url = os.environ["REDIS_URL"]
settings.configure(CACHES={"default": cache_at(url), "other": cache_at(os.environ["OTHER_REDIS_URL"])})
django.setup()
cache, other = caches["default"], caches["other"]
database_0 = Redis.from_url(url)
database_0.set(":1:key", "database 0")

expect.assertIsNone(cache.get("key"))
cache.set("key", {"a": [1, None]}, timeout=1000)
expect.assertEqual(other.get("key"), {"a": [1, None]})
expect.assertIn(other.ttl("key"), range(1, 1001))
expect.assertTrue(other.persist("key"))
expect.assertIsNone(cache.ttl("key"))
expect.assertFalse(other.add("key", "other"))

cache.set("number", 5)
expect.assertEqual(other.incr("number", 2), 7)
expect.assertEqual(cache.incr_version("number"), 2)
expect.assertEqual(other.get("number", version=2), 7)

many = {f"many:{i}": i for i in range(50)}
cache.set_many(many)
expect.assertEqual(other.get_many([*many, "missing"]), many)
expect.assertCountEqual(other.keys("many:*"), many)
expect.assertEqual(other.delete_pattern("many:*"), 50)
expect.assertEqual(list(cache.iter_keys("many:*")), [])

expect.assertEqual(cache.sadd("colours", "red", "green"), 2)
expect.assertEqual(other.smembers("colours"), {"red", "green"})

with cache.lock("lock", timeout=1000):
    expect.assertFalse(other.lock("lock").acquire(blocking=False))
expect.assertTrue(other.lock("lock").acquire(blocking=False))

cache.clear()
expect.assertEqual(other.keys("*"), [])
expect.assertEqual(database_0.getdel(":1:key"), b"database 0")
