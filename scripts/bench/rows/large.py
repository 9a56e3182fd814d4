"""How long does a large request take on three servers, and how long do other clients wait meanwhile?"""

import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial

from load import new_prefix
from resp import Client, Command, Reply, expect
from results import Figures
from row import Row, Turn
from settings import Settings
from stores import CLUSTER, VALKEY, Store

# The elements of a command that fills a collection.
BATCH_COUNT = 1000
BYSTANDER_PAUSE_SECONDS = 0.01
SET_KEYS = "local n = 0 for i = 1, ARGV[1] do n = n + redis.call('setnx', ARGV[2] .. i, 'value') end return n"

# Fills a key with so many elements. Returns the large request and its reply.
Prepare = Callable[[Client, str, int], tuple[Command, Reply]]


def element(index: int, length: int) -> str:
    return f"{index:012}".ljust(length, "x")


def batches(count: int) -> Iterator[range]:
    return (range(start, min(start + BATCH_COUNT, count)) for start in range(0, count, BATCH_COUNT))


def fill_list(client: Client, key: str, count: int) -> None:
    for batch in batches(count):
        client.write("RPUSH", key, *(element(index, 600) for index in batch))


def fill_sorted_set(client: Client, key: str, count: int) -> None:
    # As with random ids, neighbours by score are far apart by name.
    for batch in batches(count):
        client.write("ZADD", key, *(word for index in batch for word in (index % 5, element(index, 36))))


def ltrim(client: Client, key: str, count: int) -> tuple[Command, Reply]:
    fill_list(client, key, count)
    return ("LTRIM", key, -10, -1), "OK"


def rename(client: Client, key: str, count: int) -> tuple[Command, Reply]:
    fill_list(client, key, count)
    return ("RENAME", key, key + "renamed"), "OK"


def zunionstore(client: Client, key: str, count: int) -> tuple[Command, Reply]:
    fill_sorted_set(client, key, count)
    return ("ZUNIONSTORE", key + "union", 1, key), count


def zremrange(client: Client, key: str, count: int) -> tuple[Command, Reply]:
    fill_sorted_set(client, key, count)
    return ("ZREMRANGEBYSCORE", key, 0, 0), len(range(0, count, 5))


def set_keys(_: Client, key: str, count: int) -> tuple[Command, Reply]:
    return ("EVAL", SET_KEYS, 0, count, key), count


def longest_wait(store: Store, has_ended: threading.Event) -> float:
    """Writes other keys until the event. Returns the seconds of the slowest write."""
    longest = 0.0
    with store.client() as client:
        while not longest or not has_ended.wait(BYSTANDER_PAUSE_SECONDS):
            begun_at = time.monotonic()
            client.write("SET", new_prefix(), "value")
            longest = max(longest, time.monotonic() - begun_at)
    return longest


def measure(prepare: Prepare, count: int, turn: Turn) -> Figures:
    has_ended = threading.Event()
    with turn.store.client() as client, ThreadPoolExecutor(1) as threads:
        command, reply = prepare(client, new_prefix(), count)
        bystander = threads.submit(longest_wait, turn.store, has_ended)
        try:
            begun_at = time.monotonic()
            expect(client.write(*command), reply)
            seconds = time.monotonic() - begun_at
        finally:
            has_ended.set()
        return {"value": seconds * 1000, "bystander_ms": bystander.result() * 1000}


def rows(settings: Settings) -> list[Row]:
    requests = [
        ("ltrim", "`LTRIM` of {:,} × 600 bytes", ltrim, settings.scaled(50_000)),
        ("rename", "`RENAME` of {:,} × 600 bytes", rename, settings.scaled(25_000)),
        ("zunionstore", "`ZUNIONSTORE` of {:,} ids", zunionstore, settings.scaled(50_000)),
        ("zremrange", "`ZREMRANGEBYSCORE` of a fifth of {:,} ids", zremrange, settings.scaled(50_000)),
        ("script", "a script that sets {:,} keys", set_keys, settings.scaled(50_000)),
    ]
    ours = replace(CLUSTER, purpose="large")
    peers = {"valkey": replace(VALKEY, purpose="large")}
    return [Row(f"large-{name}", title.format(count), "ms", partial(measure, prepare, count), ours, peers) for name, title, prepare, count in requests]
