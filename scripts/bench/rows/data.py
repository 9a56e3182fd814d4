"""With much data: how much memory does a server need, how fast is it, and how soon is it back after a crash?

The rows set the page cache before each turn of gets and before each restart, and wait for hint
files after writes. The rows of gets print `disk_mb`, what the server read from the disk in a turn.
"""

import os
import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path

import page_cache
from resp import expect, try_call
from results import Figures
from row import PER_SECOND, Row, Turn
from settings import Settings
from stores import REDIS, RINGCASK
from tools import kvbench, kvbench_rate

# So many gets fill Ringcask's own cache. Gets are slower while that grows.
WARM_UP_COUNT = 500_000
# So many sets precede each crash: half a data file, which the restart must check and copy.
UNSEALED_COUNT = 60_000


def key_flags(turn: Turn) -> tuple[object, ...]:
    return ("--keys", turn.settings.data_keys, "--value-bytes", 1000)


def send(turn: Turn, mix: str, count: int) -> None:
    kvbench(turn, *key_flags(turn), "--mix", mix, "--depth", 16, "--warmup", 0, "--ops", turn.settings.scaled(count))


def settle(turn: Turn) -> None:
    """Waits for the work that follows writes, which would slow the next turn down."""

    def count(pattern: str) -> int:
        return len(list(turn.store.folder.rglob(pattern)))

    # Only the growing data file gets no hint file.
    turn.store.servers[0].wait_until(lambda: count("*.hint") >= count("*.data") - 1)
    os.sync()


def fill(turn: Turn) -> float:
    """Returns the keys that were stored in a second."""
    begun_at = time.monotonic()
    kvbench(turn, *key_flags(turn), "--load", "--ops", 0, "--depth", 16)
    rate = turn.settings.data_keys / (time.monotonic() - begun_at)
    if turn.store.spec.kind == "redis":
        # A rewritten log loads faster.
        with turn.store.client() as client:
            client.call("BGREWRITEAOF")
            turn.store.servers[0].wait_until(lambda: "aof_rewrite_in_progress:0" in str(client.call("INFO", "persistence")))
    settle(turn)
    return rate


def load_rate(turn: Turn) -> Figures:
    return {"value": turn.store.once("fill", partial(fill, turn))}


def memory(turn: Turn) -> Figures:
    load_rate(turn)
    return {"value": turn.store.servers[0].memory_mb()}


def warm_up(turn: Turn) -> None:
    page_cache.fill(turn.store.folder)
    send(turn, "get", WARM_UP_COUNT)


def get_rate(prepare: Callable[[Path], None], turn: Turn) -> Figures:
    load_rate(turn)
    turn.store.once("warm up", partial(warm_up, turn))
    prepare(turn.store.folder)
    (server,) = turn.store.servers
    read_len = server.disk_read_len()
    figures = kvbench_rate(turn, *key_flags(turn), "--mix", "get", "--depth", 16)
    return {**figures, "disk_mb": (server.disk_read_len() - read_len) / 1e6}


def set_rate(turn: Turn) -> Figures:
    load_rate(turn)
    figures = kvbench_rate(turn, *key_flags(turn), "--mix", "set", "--depth", 16)
    settle(turn)
    return figures


def restart(turn: Turn) -> Figures:
    load_rate(turn)
    send(turn, "set", UNSEALED_COUNT)
    settle(turn)
    (server,) = turn.store.servers
    server.stop()
    page_cache.fill(turn.store.folder)
    begun_at = time.monotonic()
    server.start()
    server.wait_until(lambda: try_call(turn.store.ports[0], "EXISTS", "probe") == 0)
    seconds = time.monotonic() - begun_at
    expect(try_call(turn.store.ports[0], "DBSIZE"), turn.settings.data_keys)
    settle(turn)
    return {"value": seconds}


def rows(_: Settings) -> list[Row]:
    ours = replace(RINGCASK, sync="interval=1000")
    peers = {"redis": replace(REDIS, sync="interval=1000")}
    # The sets come last, because they leave dead values, and more of them on the faster side.
    return [
        Row("data-load", "keys loaded a second", PER_SECOND, load_rate, ours, peers, has_one_round=True),
        Row("data-memory", "MB of memory, without the page cache", "MB", memory, ours, peers, has_one_round=True),
        Row("data-get", "gets a second, depth 16, files in the page cache", PER_SECOND, partial(get_rate, page_cache.fill), ours, peers),
        Row("data-get-cold", "gets a second, depth 16, empty page cache", PER_SECOND, partial(get_rate, page_cache.empty), ours, peers, has_fixed_turns=True),
        Row("data-restart", "seconds until it serves after `kill -9`", "s", restart, ours, peers),
        Row("data-set", "sets a second, depth 16", PER_SECOND, set_rate, ours, peers),
    ]
