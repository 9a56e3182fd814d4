"""How many operations a second does one server execute, beside one Redis?"""

from dataclasses import replace
from functools import partial

from resp import Client
from results import Figures
from row import PER_SECOND, Row, Turn
from settings import Settings
from stores import REDIS, RINGCASK
from tools import kvbench, kvbench_queues, kvbench_rate, redis_benchmark, redis_benchmark_rate
from workloads import INCREMENT

ANY = "__rand_int__"
SET = ("-t", "set")
GET = ("-t", "get")


def resp_rate(words: tuple[object, ...], depth: int, turn: Turn, fill: tuple[object, ...] = SET) -> Figures:
    turn.store.once(str(fill), lambda: redis_benchmark(turn.store, max(6400, turn.settings.scaled(300_000)), "-P", 64, *fill))
    return redis_benchmark_rate(turn, "-P", depth, *words)


def function_rate(function_count: int, turn: Turn) -> Figures:
    """Calls one function of a library whose functions share a table and a counter."""
    function = "function M:f{0}(keys) calls = calls + 1 return redis.call('get', keys[1]) end register('f{0}')"
    top_level = (
        "#!lua name=bench\nlocal M, calls = {}, 0\n"
        "local function register(name) redis.register_function(name, function(keys) return M[name](M, keys) end) end"
    )
    with Client(turn.store.ports[0]) as client:
        client.call("FUNCTION", "LOAD", "REPLACE", "\n".join([top_level, *map(function.format, range(function_count))]))
    return redis_benchmark_rate(turn, "fcall", "f0", 1, "k")


def line_rate(mix: str, depth: int, key_count: int, value_len: int, turn: Turn) -> Figures:
    keys = ("--keys", turn.settings.scaled(key_count), "--value-bytes", value_len)
    turn.store.once(f"{value_len} bytes", lambda: kvbench(turn, *keys, "--load", "--ops", 0, "--depth", 16))
    return kvbench_rate(turn, *keys, "--mix", mix, "--depth", depth)


def queue_rate(workload: str, connection_count: int, turn: Turn) -> Figures:
    turn.store.delay_syncs(turn.settings.sync_delay_ms or 0)
    return kvbench_queues(turn, turn.store.ports, workload, "-c", connection_count)


def rows(_: Settings) -> list[Row]:
    unsynced = [
        ("resp-set-1", "`SET`, not synced", partial(resp_rate, SET, 1)),
        ("resp-get-1", "`GET`", partial(resp_rate, GET, 1)),
        ("resp-incr-1", "`INCR`, not synced", partial(resp_rate, ("-t", "incr"), 1)),
        ("resp-set-16", "`SET`, depth 16, not synced", partial(resp_rate, SET, 16)),
        ("resp-get-16", "`GET`, depth 16", partial(resp_rate, GET, 16)),
        ("resp-incr-16", "`INCR`, depth 16, not synced", partial(resp_rate, ("-t", "incr"), 16)),
        ("resp-hget-1", "`HGET`", partial(resp_rate, ("hget", "hash", ANY), 1, fill=("hset", "hash", ANY, "." * 100))),
        *((f"resp-fcall-{count}", f"`FCALL`, a library of {count:,}", partial(function_rate, count)) for count in (1, 100, 1000)),
        ("line-get-1", "line protocol: get", partial(line_rate, "get", 1, 100_000, 100)),
        ("line-get-16", "line protocol: get, depth 16", partial(line_rate, "get", 16, 100_000, 100)),
        ("line-set-16", "line protocol: put, depth 16, not synced", partial(line_rate, "set", 16, 100_000, 100)),
        ("line-set-100k", "line protocol: put 100 KiB, not synced", partial(line_rate, "set", 1, 2000, 100 << 10)),
    ]
    synced = [
        ("resp-sync-1", "`SET`", partial(resp_rate, SET, 1)),
        ("resp-sync-16", "`SET`, depth 16", partial(resp_rate, SET, 16)),
        ("resp-script", "script, from redis-benchmark", partial(resp_rate, ("eval", INCREMENT, 1, f"counter:{ANY}"), 1)),
        ("w1-plain-get", "`GET`, from kvbench", partial(queue_rate, "get", 50)),
        ("w1-plain-set", "`SET`, from kvbench", partial(queue_rate, "set", 50)),
        ("w1-lpush", "`LPUSH`", partial(queue_rate, "lpush", 50)),
        ("w1-zadd", "`ZADD`", partial(queue_rate, "zadd", 50)),
        ("w1-script", "script", partial(queue_rate, "script", 50)),
        ("w1-one-lpush", "`LPUSH`, 1 connection", partial(queue_rate, "lpush", 1)),
        ("w1-one-job", "job, 1 connection", partial(queue_rate, "job", 1)),
    ]
    never = {"redis": replace(REDIS, sync="never")}
    return [
        *(Row(name, title, PER_SECOND, measure, replace(RINGCASK, sync="never"), never) for name, title, measure in unsynced),
        *(Row(name, title, PER_SECOND, measure, RINGCASK, {"redis": REDIS}) for name, title, measure in synced),
    ]
