# Django's sessions in its own Redis cache.
import sys
from unittest import TestCase

import django
from django.conf import settings
from django.contrib.sessions.backends.cache import SessionStore

expect = TestCase()
settings.configure(
    CACHES={
        "default": {
            "BACKEND": "django.core.cache.backends.redis.RedisCache",
            "LOCATION": f"redis://{sys.argv[1]}",
            "KEY_PREFIX": "django_sessions",
        }
    }
)
django.setup()

session = SessionStore()
session["user"] = "Ada"
session.create()
first = session.session_key
expect.assertTrue(session.exists(first))
expect.assertEqual(SessionStore(first)["user"], "Ada")

session["cart"] = [1, 2]
session.set_expiry(100)
session.save()
expect.assertEqual(SessionStore(first)["cart"], [1, 2])

# At a login.
session.cycle_key()
expect.assertFalse(session.exists(first))
second = session.session_key
expect.assertEqual(SessionStore(second)["cart"], [1, 2])

# At a logout.
session.flush()
expect.assertNotIn("user", SessionStore(second))
