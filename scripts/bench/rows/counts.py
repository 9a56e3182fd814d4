"""Where does an operation's time go? Instructions, syncs and processor time repeat better than rates.

* `count-instr-*`: callgrind counts 3,000 operations on a standalone server that syncs every write.
  The median of the rounds leaves out one that meets the trim of memory. What an idle server
  executes is subtracted, function by function. A server counts as idle from 30 s after its last
  write. `count-instr-info` and `count-instr-setbit` count 200 calls, to compare two versions.
* `count-syncs-*`: the median latency of an operation is divided by that of a SET. "After a pause"
  means that the syncs which follow the last reply have ended. A row also prints `all_syncs`, the
  busiest server's syncs for one operation, awaited or not.
* `count-cpu-*`: the servers' processor time for a fixed number of operations, with the work just
  after the last reply. It depends on what waking a thread costs, so compare only runs on a quiet
  machine. The pipeline runs with six sets of names, because its cost depends on how many primaries
  they have.
"""

import random
import re
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from statistics import mean, median
from typing import NamedTuple

import callgrind
import workloads
from load import Load, new_prefix
from resp import Client, Command, expect
from results import Figures
from row import Row, Turn
from settings import BenchError, Settings
from stores import CLUSTER, PINNED, REDIS, RINGCASK, VALKEY, Store
from workloads import FLAG, NEXT, OK, POSITIVE, PREFIX, RANDOM, VALUE, Workload, key, step

ELEMENT_COUNT = 20_000
OPERATION_COUNT = 3000
WARM_UP_COUNT = 50
WARM_UP_TRY_COUNT = 5
# The same keys in every run.
FIXED_PREFIX = "instruction:"
# One round of the slowest timer of an idle server, which trims memory.
IDLE_SECONDS = 10
# Until then a server raises the tombstone floors of the slots that the fill has written to.
AFTERMATH_SECONDS = 31
# Some timers fire once a second, so a run may hold one more of their bursts than its length suggests.
BURST_PERIOD_SECONDS = 1
# Servers finish a transaction after its reply.
SETTLE_SECONDS = 0.05
# By the delay in ms. Noise is a greater part of a short sync.
SYNC_SAMPLE_COUNTS = {20: 11, 2: 41}
BITMAP_LEN = 1_200_000
PLACEMENT_COUNT = 6
FEW_KEY_COUNT = 5

FILLS = (
    workloads.FILL_STRINGS,
    workloads.FILL_HASH,
    step(POSITIVE, "LPUSH", PREFIX + "list", VALUE),
    step(FLAG, "ZADD", PREFIX + "zset", RANDOM, NEXT),
    step(OK, "SET", key("counter", NEXT), 1),
    # The first read of a slot gets a permit, which later reads use.
    step(workloads.bulk(100), "GET", key("string", NEXT), is_write=False),
)


class Idle(NamedTuple):
    profile: callgrind.Profile
    seconds: float


def dump(turn: Turn, name: str) -> callgrind.Profile:
    file_name = re.sub(r"[ /]+", "-", f"{name}.{turn.side}.callgrind")
    return callgrind.dump(turn.store, turn.profiles / file_name if turn.profiles else None)


def fill_and_count_idle(turn: Turn) -> Idle:
    """Fills the store while callgrind is off, and then counts while no client is there."""
    for fill in FILLS:
        with Load(turn.store, Workload((), fill=fill, key_count=turn.settings.scaled(ELEMENT_COUNT)), prefix=FIXED_PREFIX):
            pass
    if turn.store.spec.kind == "ringcask":
        time.sleep(turn.settings.scaled(AFTERMATH_SECONDS))
    callgrind.tell(turn.store, "instrumentation", "on")
    time.sleep(1)
    callgrind.tell(turn.store, "zero")
    begun_at = time.monotonic()
    time.sleep(turn.settings.scaled(IDLE_SECONDS))
    profile = dump(turn, "count-instr-idle")
    return Idle(profile, time.monotonic() - begun_at)


def idle_instructions(turn: Turn) -> Figures:
    idle = turn.store.once("idle", partial(fill_and_count_idle, turn))
    return {"value": idle.profile.total() / idle.seconds}


def warm_up(store: Store, workload: Workload) -> None:
    """Valgrind translates code at its first use, which can take a script past its time limit."""
    for _ in range(WARM_UP_TRY_COUNT):
        with suppress(BenchError), Load(store, workload, prefix=FIXED_PREFIX) as load:
            load.run(count=WARM_UP_COUNT)
            return


def count_instructions(turn: Turn, count: int, work: Callable[[], object]) -> Figures:
    """Returns the servers' instructions for each of the `count` operations of `work`."""
    idle = turn.store.once("idle", partial(fill_and_count_idle, turn))
    begun_at = time.monotonic()
    callgrind.tell(turn.store, "zero")
    work()
    profile = dump(turn, turn.row_name)
    seconds = time.monotonic() - begun_at + BURST_PERIOD_SECONDS
    idle_count = callgrind.idle_part(profile, idle.profile, seconds / idle.seconds)
    return {"value": (profile.total() - idle_count) / count, "idle_subtracted": idle_count / count}


def instructions(workload: Workload, turn: Turn) -> Figures:
    turn.store.once("idle", partial(fill_and_count_idle, turn))
    count = turn.settings.scaled(OPERATION_COUNT)
    workload = replace(workload, fill=None, key_count=turn.settings.scaled(ELEMENT_COUNT))
    warm_up(turn.store, workload)
    with Load(turn.store, workload, prefix=FIXED_PREFIX) as load:
        return count_instructions(turn, count, partial(load.run, count=count))


def call_instructions(setup: Command, command: Callable[[int], Command], turn: Turn) -> Figures:
    """Counts the calls of a command with rising numbers, in a database that no other row uses."""
    turn.store.once("idle", partial(fill_and_count_idle, turn))
    count = turn.settings.scaled(200)
    with turn.store.client() as client:
        for words in [("SELECT", 2), setup, command(count)]:
            client.call(*words)
        return count_instructions(turn, count, lambda: [client.call(*command(number)) for number in range(count)])


def median_latency(turn: Turn, workload: Workload, count: int, pause_seconds: float) -> float:
    latencies = []
    with Load(turn.store, workload) as load:
        # The first operation creates the keys.
        load.run(count=1)
        for _ in range(count):
            if pause_seconds:
                time.sleep(pause_seconds)
            latencies += load.run(count=1).latencies
    return median(latencies)


def syncs_in_a_row(workload: Workload, delay_ms: int, has_pauses: bool, turn: Turn) -> Figures:
    """Divides an operation's latency by that of a SET, which waits for one sync."""
    turn.store.delay_syncs(delay_ms)
    count = max(3, turn.settings.scaled(SYNC_SAMPLE_COUNTS[delay_ms]))
    one_sync = median_latency(turn, workloads.SET, count, 0)
    # In a pause, the syncs that follow the reply end.
    before = turn.store.sync_counts()
    latency = median_latency(turn, workload, count, (3 * delay_ms + 10) / 1000 if has_pauses else 0)
    # A latency includes the processor's time. This count does not, but has the syncs for which nobody waits.
    sync_count = max(new - old for (old, _), (new, _) in zip(before, turn.store.sync_counts(), strict=True))
    return {"value": latency / one_sync, "ms": latency * 1000, "set_ms": one_sync * 1000, "all_syncs": sync_count / (count + 1)}


def processor_time(workload: Workload, count: int, turn: Turn) -> Figures:
    with Load(turn.store, workload) as load:
        load.run(count=1)
        time.sleep(SETTLE_SECONDS)
        before = turn.store.cpu_seconds()
        load.run(count=count)
        time.sleep(SETTLE_SECONDS)
        return {"value": (turn.store.cpu_seconds() - before) / count * 1e6}


def pipeline_time(turn: Turn) -> Figures:
    """The pipeline's three sets have one, two or three primaries, which doubles its cost. So it runs with several names."""
    count = turn.settings.scaled(400)
    return {"value": mean(processor_time(workloads.TAGGED_SET, count, turn)["value"] for _ in range(PLACEMENT_COUNT))}


def setbit_time(turn: Turn) -> Figures:
    name = new_prefix() + "bits"
    with turn.store.client() as client:
        # A Bloom filter has no long ranges of zeros.
        expect(client.call("SET", name, "U" * BITMAP_LEN), "OK")
        # The first edit may change how the string is stored.
        client.call("SETBIT", name, 0, 1)
        time.sleep(SETTLE_SECONDS)
        count = turn.settings.scaled(200)
        before = turn.store.cpu_seconds()
        for _ in range(count):
            # Each byte's first bit is 0, so this is a change.
            client.call("SETBIT", name, 8 * random.randrange(BITMAP_LEN), 1)
        time.sleep(SETTLE_SECONDS)
        return {"value": (turn.store.cpu_seconds() - before) / count * 1e6}


def idle_cache_time(turn: Turn) -> Figures:
    """With a limit, the servers tell each other ten times a second what their data takes."""
    with Load(turn.store, workloads.GET), turn.store.client() as client:
        expect(client.call("CONFIG", "SET", "maxmemory", "1gb", "maxmemory-policy", "allkeys-lru"), "OK")
    time.sleep(1)
    seconds = turn.settings.scaled(IDLE_SECONDS)
    before = turn.store.cpu_seconds()
    time.sleep(seconds)
    return {"value": (turn.store.cpu_seconds() - before) / seconds * 1e6}


def call_time(client: Client, command: Command, turn: Turn) -> Figures:
    latencies = []
    for _ in range(turn.settings.scaled(200)):
        begun_at = time.perf_counter()
        client.call(*command)
        latencies.append(time.perf_counter() - begun_at)
    return {"value": median(latencies) * 1e6}


def info_time(turn: Turn) -> Figures:
    with Load(turn.store, workloads.GET), turn.store.client() as client:
        return call_time(client, ("INFO",), turn)


def few_keys_time(command: Command, turn: Turn) -> Figures:
    """Asks about a database that no other row uses."""
    with turn.store.client() as client:
        client.call("SELECT", 2)
        for index in range(FEW_KEY_COUNT):
            client.call("SET", f"few:{index}", 1)
        expect(client.call("DBSIZE"), FEW_KEY_COUNT)
        return call_time(client, command, turn)


def instruction_rows() -> list[Row]:
    ours = replace(RINGCASK, under_callgrind=True)
    peers = {"redis": replace(REDIS, under_callgrind=True)}
    operations = [
        ("get", "`GET`", workloads.GET),
        ("set", "`SET`", workloads.SET),
        ("hget", "`HGET`", workloads.HGET),
        ("hset", "`HSET`", workloads.HSET),
        ("lpush", "`LPUSH`", workloads.LPUSH),
        ("zadd", "`ZADD`", workloads.ZADD),
        ("script", "script", workloads.SCRIPT),
        ("enqueue", "enqueue", workloads.ENQUEUE),
        ("job", "job", workloads.JOBS),
    ]
    # They have rounds, because the trim of memory, which comes every 10 s, adds 2 % to a turn of `SET`s that it meets.
    rows = [Row(f"count-instr-{name}", title, "instructions", partial(instructions, load), ours, peers) for name, title, load in operations]
    return [*rows, Row("count-instr-idle", "an idle second", "instructions", idle_instructions, ours, peers, has_one_round=True)]


def call_instruction_rows() -> list[Row]:
    """Counts two calls that `processor_rows` times. Times differ too much to compare two versions within a few percent."""
    few_keys = ("MSET", *(word for index in range(FEW_KEY_COUNT) for word in (f"few:{index}", 1)))
    bitmap = ("SET", "bits", "U" * BITMAP_LEN)
    measures = [
        ("info", "`INFO`", partial(call_instructions, few_keys, lambda _: ("INFO",))),
        ("setbit", "`SETBIT` in 1.2 MB", partial(call_instructions, bitmap, lambda number: ("SETBIT", "bits", 40_000 * number, 1))),
    ]
    spec = replace(RINGCASK, under_callgrind=True)
    return [Row(f"count-instr-{name}", title, "instructions", measure, spec, {}, has_one_round=True) for name, title, measure in measures]


def sync_rows() -> list[Row]:
    operations = [
        ("mset2-pause", "`MSET` of 2 keys, after a pause", workloads.mset(2), True),
        ("mset2", "`MSET` of 2 keys, back to back", workloads.mset(2), False),
        ("mset5-pause", "`MSET` of 5 keys, after a pause", workloads.mset(5), True),
        ("enqueue", "enqueue", workloads.ENQUEUE, False),
        ("job", "job", workloads.JOBS, False),
    ]
    return [
        Row(
            f"count-syncs-{name}-{delay_ms}ms",
            title,
            "times a SET",
            partial(syncs_in_a_row, workload, delay_ms, has_pauses),
            CLUSTER,
            {"valkey": VALKEY},
            has_one_round=True,
        )
        for delay_ms in SYNC_SAMPLE_COUNTS
        for name, title, workload, has_pauses in operations
    ]


def processor_rows(settings: Settings) -> list[Row]:
    cluster = replace(CLUSTER, sync="never")
    standalone = replace(RINGCASK, sync="never")
    peers = {"redis": replace(REDIS, sync="never")}
    cache_peers = {"redis": replace(REDIS, sync="never", purpose="cache")}
    delete_count = settings.scaled(10)
    operations = [
        ("set-get", "`SET`, then `GET`", workloads.SET_AND_GET, settings.scaled(1000)),
        ("mset50", "`MSET` of 50 keys", workloads.mset(50), settings.scaled(100)),
        ("del1000", "`DEL` of 1,000 keys", workloads.delete(1000, delete_count + 1), delete_count),
        ("script", "a script that sets 4 keys and publishes", workloads.PUBLISHING_SCRIPT, settings.scaled(400)),
    ]
    unit = "µs of processor"
    rows = [Row(f"count-cpu-{name}", title, unit, partial(processor_time, load, count), cluster, peers) for name, title, load, count in operations]
    return [
        *rows,
        Row("count-cpu-pipeline", "a pipeline of `SET` and 3 `SADD`s", unit, pipeline_time, cluster, peers),
        Row("count-cpu-setbit", "`SETBIT` in 1.2 MB", unit, setbit_time, cluster, peers),
        Row("count-info", "`INFO`", "µs", info_time, cluster, peers),
        Row("count-dbsize", "`DBSIZE` of 5 keys", "µs", partial(few_keys_time, ("DBSIZE",)), cluster, peers),
        Row("count-scan", "`SCAN` of 5 keys", "µs", partial(few_keys_time, ("SCAN", 0)), cluster, peers),
        Row("count-cpu-idle-cache", "an idle second, with `maxmemory`", unit, idle_cache_time, replace(cluster, purpose="cache"), cache_peers, is_new=True),
        Row("count-cpu-setbit-standalone", "`SETBIT` in 1.2 MB, standalone", unit, setbit_time, standalone, peers),
        Row("count-info-standalone", "`INFO`, standalone", "µs", info_time, standalone, peers),
    ]


def pinned(row: Row) -> Row:
    """Returns the same row with database 0 pinned."""
    return replace(row, name=f"{row.name}-pinned", ours=replace(row.ours, ecs_flags=PINNED.ecs_flags), is_new=True)


def rows(settings: Settings) -> list[Row]:
    syncs, times = sync_rows(), processor_rows(settings)
    many_keys = [row for row in times if row.name in {"count-cpu-mset50", "count-cpu-del1000"}]
    return instruction_rows() + call_instruction_rows() + syncs + times + [pinned(row) for row in syncs + many_keys]
