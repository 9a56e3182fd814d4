"""With much data: how much memory does a server need, how fast is it, and how soon is it back after a crash?"""

import os
import time
from dataclasses import replace
from functools import partial

from resp import expect, try_call
from results import Figures
from row import PER_SECOND, Row, Turn
from settings import Settings
from stores import REDIS, RINGCASK
from tools import kvbench, kvbench_rate


def key_flags(turn: Turn) -> tuple[object, ...]:
    return ("--keys", turn.settings.data_keys, "--value-bytes", 1000)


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
    os.sync()
    return rate


def load_rate(turn: Turn) -> Figures:
    return {"value": turn.store.once("fill", partial(fill, turn))}


def memory(turn: Turn) -> Figures:
    load_rate(turn)
    return {"value": turn.store.servers[0].memory_mb()}


def rate(mix: str, turn: Turn) -> Figures:
    load_rate(turn)
    return kvbench_rate(turn, *key_flags(turn), "--mix", mix, "--depth", 16)


def restart(turn: Turn) -> Figures:
    load_rate(turn)
    (server,) = turn.store.servers
    server.stop()
    begun_at = time.monotonic()
    server.start()
    server.wait_until(lambda: try_call(turn.store.ports[0], "EXISTS", "probe") == 0)
    seconds = time.monotonic() - begun_at
    expect(try_call(turn.store.ports[0], "DBSIZE"), turn.settings.data_keys)
    return {"value": seconds}


def rows(_: Settings) -> list[Row]:
    ours = replace(RINGCASK, sync="interval=1000")
    peers = {"redis": replace(REDIS, sync="interval=1000")}
    # The sets come last, because they leave dead values, and more of them on the faster side.
    return [
        Row("data-load", "keys loaded a second", PER_SECOND, load_rate, ours, peers, has_one_round=True),
        Row("data-memory", "MB of memory, without the page cache", "MB", memory, ours, peers, has_one_round=True),
        Row("data-get", "gets a second, depth 16", PER_SECOND, partial(rate, "get"), ours, peers),
        Row("data-restart", "seconds until it serves after `kill -9`", "s", restart, ours, peers),
        Row("data-set", "sets a second, depth 16", PER_SECOND, partial(rate, "set"), ours, peers),
    ]
