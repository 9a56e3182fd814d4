# The package limits with its sliding window, whose scripts read and write two keys.
import sys
from unittest import TestCase

from limits import RateLimitItemPerHour
from limits.storage import storage_from_string
from limits.strategies import SlidingWindowCounterRateLimiter

expect = TestCase()
storage = storage_from_string(f"redis://{sys.argv[1]}", key_prefix="rate_limit_sliding")
limiter = SlidingWindowCounterRateLimiter(storage)
item = RateLimitItemPerHour(5)
limiter.clear(item, "ada")

expect.assertEqual([limiter.hit(item, "ada") for _ in range(7)], [True] * 5 + [False] * 2)
expect.assertFalse(limiter.test(item, "ada"))
expect.assertEqual(limiter.get_window_stats(item, "ada").remaining, 0)
limiter.clear(item, "ada")
expect.assertTrue(limiter.test(item, "ada"))
