# redis-py writes through one server while somebody kills another one of its cluster. Nothing acknowledged may get lost.
# Arguments: the address, and for how many seconds to write (default: 8). Prints `writing` once it writes.
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from unittest import TestCase

import redis
from redis.backoff import ConstantBackoff, NoBackoff
from redis.retry import Retry

expect = TestCase()
url = f"redis://{sys.argv[1]}"
seconds = float(sys.argv[2]) if len(sys.argv) > 2 else 8
prefix = f"survives.py:{uuid.uuid4()}"
counter = f"{prefix}:counter"

# Writing a value twice does no harm. A repeated INCR may count twice.
patient = redis.Redis.from_url(url, retry=Retry(ConstantBackoff(0.1), 50), retry_on_error=[redis.ResponseError])
hasty = redis.Redis.from_url(url, retry=Retry(NoBackoff(), 0))


# Returns the keys written, the counts received, the number of errors of INCR, and the longest time without a reply.
def write(writer):
    keys, counts, errors, pause = [], [], 0, 0
    last = time.monotonic()
    while last < end:
        key = f"{prefix}:{writer}:{len(keys)}"
        patient.set(key, key)
        keys.append(key)
        try:
            counts.append(hasty.incr(counter))
        except redis.RedisError:
            errors += 1
            time.sleep(0.05)
        now = time.monotonic()
        pause = max(pause, now - last)
        last = now
    return keys, counts, errors, pause


patient.set(counter, 0)
print("writing", flush=True)
end = time.monotonic() + seconds
with ThreadPoolExecutor() as threads:
    written, counted, errors, pauses = zip(*threads.map(write, range(4)))
keys = [key for part in written for key in part]
counts = [count for part in counted for count in part]
errors = sum(errors)
print(f"acknowledged: {len(keys)} SET, {len(counts)} INCR; failed: {errors} INCR; longest pause: {max(pauses):.1f} s", flush=True)

expect.assertGreater(len(counts), 0)
expect.assertEqual(len(set(counts)), len(counts), "two INCR got the same number")
total = int(patient.get(counter))
expect.assertGreaterEqual(total, len(counts), "INCR got lost")
expect.assertLessEqual(total, len(counts) + errors, "INCR counted twice")
for start in range(0, len(keys), 500):
    some = keys[start : start + 500]
    lost = [key for key, value in zip(some, patient.mget(some)) if value != key.encode()]
    expect.assertEqual(lost, [])
    patient.delete(*some)
patient.delete(counter)
