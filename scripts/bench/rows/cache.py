"""Does eviction keep the right keys, and what does it cost?"""

import bisect
import itertools
import time
from dataclasses import replace
from functools import partial

from resp import Client, encode
from results import Figures
from row import PER_SECOND, Row, Turn
from settings import Settings
from stores import REDIS, RINGCASK
from tools import redis_benchmark, redis_benchmark_rate

KEY_COUNT = 200_000
HELD_PART = 10
ZIPF_EXPONENT = 0.99
VALUE = "." * 1000
BATCH_COUNT = 100
# Both stores tell uses apart by the second, so a key must stay for several seconds.
READS_PER_SECOND = 20_000
SET_NEW_KEYS = ("-r", 1_000_000_000, "-t", "set")
READS_PER_HELD_KEY = 12
EVICTING = "evicting"


def pipeline(client: Client, commands: list[tuple[object, ...]]) -> list[object]:
    client.socket.sendall(encode(commands))
    return [client.read() for _ in commands]


def limit_to_present_data(client: Client) -> None:
    """Sets the limit so that as many keys fit as there are now."""
    client.call("CONFIG", "SET", "maxmemory", "1000gb", "maxmemory-policy", "allkeys-lru")
    fields = dict(line.split(":", 1) for line in str(client.call("INFO", "memory")).splitlines() if ":" in line)
    client.call("CONFIG", "SET", "maxmemory", fields["used_memory"])


def hit_percent(turn: Turn) -> Figures:
    """A client reads keys by Zipf's law, and stores those that it misses. The second half counts."""
    key_count = turn.settings.scaled(KEY_COUNT)
    held_count = key_count // HELD_PART
    sums = list(itertools.accumulate(rank**-ZIPF_EXPONENT for rank in range(1, key_count + 1)))
    hit_counts = []
    with turn.store.client() as client:
        for first in range(0, held_count, BATCH_COUNT):
            pipeline(client, [("SET", f"cold{number:06}", VALUE) for number in range(first, first + BATCH_COUNT)])
        limit_to_present_data(client)
        begun_at = time.monotonic()
        for read_count in range(0, held_count * READS_PER_HELD_KEY, BATCH_COUNT):
            time.sleep(max(0, begun_at + read_count / READS_PER_SECOND - time.monotonic()))
            keys = [f"page{bisect.bisect(sums, turn.store.random.random() * sums[-1]):06}" for _ in range(BATCH_COUNT)]
            values = pipeline(client, [("GET", key) for key in keys])
            missed = [key for key, value in zip(keys, values, strict=True) if value is None]
            pipeline(client, [("SET", key, VALUE) for key in missed])
            hit_counts.append(BATCH_COUNT - len(missed))
        late = hit_counts[len(hit_counts) // 2 :]
        return {"value": 100 * sum(late) / (BATCH_COUNT * len(late)), "keys": float(str(client.call("DBSIZE")))}


def new_key_rate(depth: int, turn: Turn) -> Figures:
    """Nearly every `SET` has a new key. One side evicts a key for each, and the other grows."""

    def fill() -> None:
        redis_benchmark(turn.store, max(1000, turn.settings.scaled(200_000)), "-P", 16, *SET_NEW_KEYS)
        if turn.store.spec.purpose == EVICTING:
            with turn.store.client() as client:
                limit_to_present_data(client)

    turn.store.once("filled", fill)
    return redis_benchmark_rate(turn, "-P", depth, *SET_NEW_KEYS)


def rows(_: Settings) -> list[Row]:
    ours = replace(RINGCASK, sync="never", purpose="hits")
    redis = replace(REDIS, sync="never", purpose="hits")
    evicting = replace(RINGCASK, purpose=EVICTING)
    growing = {"without": replace(RINGCASK, purpose="growing")}
    title = "eviction: `SET` of new keys"
    return [
        Row("cache-hits", "hits with `allkeys-lru`, %", "%", hit_percent, ours, {"redis": redis}, has_one_round=True, is_new=True),
        Row("cost-evict-set-1", title, PER_SECOND, partial(new_key_rate, 1), evicting, growing, is_new=True),
        Row("cost-evict-set-16", title + ", depth 16", PER_SECOND, partial(new_key_rate, 16), evicting, growing, is_new=True),
    ]
