# Django's own Redis cache. `set_many` writes several keys, and `clear` deletes everything on the server.
import sys
from unittest import TestCase

import django
from django.conf import settings
from django.core.cache import cache

expect = TestCase()
settings.configure(
    CACHES={
        "default": {
            "BACKEND": "django.core.cache.backends.redis.RedisCache",
            "LOCATION": f"redis://{sys.argv[1]}",
            "KEY_PREFIX": "django_cache",
        }
    }
)
django.setup()

cache.clear()
expect.assertIsNone(cache.get("key"))
cache.set("key", {"a": [1, None]})
expect.assertEqual(cache.get("key"), {"a": [1, None]})
expect.assertTrue(cache.has_key("key"))
expect.assertFalse(cache.add("key", "other"))
expect.assertTrue(cache.add("number", 5, timeout=100))
expect.assertEqual(cache.incr("number", 2), 7)
expect.assertEqual(cache.decr("number"), 6)
with expect.assertRaises(ValueError):
    cache.incr("missing")

expect.assertTrue(cache.touch("number", 50))
expect.assertTrue(cache.touch("number", None))
expect.assertFalse(cache.touch("missing"))
cache.set("gone", 1, timeout=0)
expect.assertIsNone(cache.get("gone"))
expect.assertEqual(cache.get_or_set("computed", lambda: 3), 3)

many = {f"many:{i}": i for i in range(50)}
expect.assertEqual(cache.set_many(many, timeout=100), [])
expect.assertEqual(cache.get_many([*many, "missing"]), many)
cache.delete_many(many)
expect.assertEqual(cache.get_many(many), {})
expect.assertTrue(cache.delete("key"))
expect.assertFalse(cache.delete("key"))

cache.clear()
expect.assertIsNone(cache.get("number"))
