# The package limits with its fixed window. Its moving window needs lists, and its sliding window several keys.
import sys
import time
from unittest import TestCase

from limits import RateLimitItemPerHour
from limits.storage import storage_from_string
from limits.strategies import FixedWindowRateLimiter

expect = TestCase()
storage = storage_from_string(f"redis://{sys.argv[1]}", key_prefix="rate_limit.py")
expect.assertTrue(storage.check())
limiter = FixedWindowRateLimiter(storage)
item = RateLimitItemPerHour(5)
limiter.clear(item, "ada")

expect.assertTrue(limiter.test(item, "ada"))
expect.assertEqual([limiter.hit(item, "ada") for _ in range(7)], [True] * 5 + [False] * 2)
expect.assertFalse(limiter.test(item, "ada"))
window = limiter.get_window_stats(item, "ada")
expect.assertEqual(window.remaining, 0)
expect.assertGreater(window.reset_time, time.time() + 3000)

limiter.clear(item, "ada")
expect.assertTrue(limiter.hit(item, "ada", cost=5))
expect.assertFalse(limiter.hit(item, "ada"))
