"""How fast are the writes of an application, beside a Valkey that makes the same promise?

* The rows `write-queue-*`, `write-store-*` and `write-cache-*` have three servers, and one application
  of that kind. All 50 clients use the address that `app add` has printed, unless a row says otherwise.
  The figure `at_primary` is 1 if Sentinel names that server too.
* The floor is `kvbench floor` with two replicas. It gets the same requests, and answers each command
  with `+OK` when three files have it. It shows what a thread for each connection and three syncs cost.
* `write-one-*` have a standalone server and one Valkey. They use `kvbench queues`, because the
  benchmark's own client would limit Valkey's rate.
* `write-count-*` repeat better than rates. Context switches are those of all threads of all servers,
  without the ECS, for one round trip. Allocations are calls of the C library's allocator.

The turns of these rates never get longer, so that all rows take minutes.
"""

import time
from dataclasses import replace
from functools import partial

import workloads
from load import Load
from results import Figures
from row import PER_SECOND, Row, Turn
from rows.cluster import Measure, Rate, with_delay
from rows.counts import SETTLE_SECONDS, processor_time
from rows.standalone import queue_rate
from settings import BenchError, Settings
from stores import CLUSTER, FLOOR, QUEUE, RINGCASK, VALKEY, Spec
from workloads import ENQUEUE, JOBS, SET, ZADD, Workload

CONNECTION_COUNT = 50
# A queue's stream is trimmed from the 1,000th job on.
WARM_UP_COUNT = 1500
OPERATION_COUNT = 3000
JOBS_IN_MULTI = 25
ONE_VALKEY = replace(VALKEY, server_count=1)
WITH_FLOOR = {"valkey": VALKEY, "floor": FLOOR}


def printed_rate(workload: Workload, turn: Turn) -> Figures:
    figures = Rate(workload, via="printed")(turn)
    return figures | {"at_primary": float(turn.store.printed_port() == turn.store.master_port())}


def context_switches(workload: Workload, turn: Turn) -> Figures:
    store = turn.store
    store.delay_syncs(0)
    with Load(store, workload, ports=[store.master_port()], connection_count=CONNECTION_COUNT) as load:
        load.run(seconds=turn.settings.warm_up_seconds())
        before = store.switch_count()
        outcome = load.run(seconds=turn.settings.seconds)
        return {"value": (store.switch_count() - before) / len(outcome.latencies) / len(workload.steps)}


def allocations(workload: Workload, turn: Turn) -> Figures:
    count = turn.settings.scaled(OPERATION_COUNT)
    with Load(turn.store, workload, connection_count=CONNECTION_COUNT) as load:
        load.run(count=turn.settings.scaled(WARM_UP_COUNT))
        before = turn.store.allocation_count()
        load.run(count=count)
        time.sleep(SETTLE_SECONDS)
        if turn.store.allocation_count() == before:
            raise BenchError("the server does not use the C library's allocator")
        return {"value": (turn.store.allocation_count() - before) / count}


def job_time_in_multi(turn: Turn) -> Figures:
    turn.store.delay_syncs(0)
    workload = workloads.in_multi(JOBS, JOBS_IN_MULTI)
    return {"value": processor_time(workload, turn.settings.scaled(200), turn)["value"] / JOBS_IN_MULTI}


def rate(name: str, title: str, measure: Measure, ours: Spec, peers: dict[str, Spec]) -> Row:
    return Row(f"write-{name}", title, PER_SECOND, measure, ours, peers, has_fixed_turns=True)


def queue_rows() -> list[Row]:
    operations: list[tuple[str, str, Measure, dict[str, Spec]]] = [
        ("set", "`SET`", partial(printed_rate, SET), WITH_FLOOR),
        ("enqueue", "enqueue", partial(printed_rate, ENQUEUE), WITH_FLOOR),
        ("job", "job", partial(printed_rate, JOBS), WITH_FLOOR),
        ("zadd", "`ZADD`", partial(printed_rate, ZADD), {"valkey": VALKEY}),
        ("job-all", "job, with clients at all three servers", Rate(JOBS), {"valkey": VALKEY}),
    ]
    rates = [
        rate(f"queue-{name}{suffix}", title, partial(with_delay, delay_ms, measure), QUEUE, peers)
        for name, title, measure, peers in operations
        for suffix, delay_ms in (("", 0), ("-2ms", 2))
    ]
    counted = [("set", "`SET`", SET), ("job", "a script of a job", JOBS)]
    switches = [
        Row(f"write-count-switches-{name}", title, "context switches", partial(context_switches, load), QUEUE, WITH_FLOOR, has_one_round=True)
        for name, title, load in counted
    ]
    return rates + switches


def application_rows(kind: str, valkey: Spec, operations: list[tuple[str, str, Measure]]) -> list[Row]:
    ours = replace(CLUSTER, application=f"--{kind}")
    return [
        rate(f"{kind}-{name}", f"`--{kind}`: {title}", partial(with_delay, 0, measure), ours, {"valkey": valkey})
        for name, title, measure in operations
    ]


def standalone_rows() -> list[Row]:
    peers = {"valkey": ONE_VALKEY}
    counting = replace(RINGCASK, counts_allocations=True)
    return [
        *(rate(f"one-{name}", f"one server: {name}", partial(queue_rate, name, CONNECTION_COUNT), RINGCASK, peers) for name in ("enqueue", "job")),
        Row("write-count-cpu-job", f"a job, {JOBS_IN_MULTI} in one `MULTI`", "µs of processor", job_time_in_multi, RINGCASK, peers),
        *(
            Row(f"write-count-allocations-{name}", name, "allocations", partial(allocations, load), counting, {}, has_one_round=True)
            for name, load in (("enqueue", ENQUEUE), ("job", JOBS))
        ),
    ]


def rows(_: Settings) -> list[Row]:
    store: list[tuple[str, str, Measure]] = [
        ("set", "`SET`", Rate(SET, via="printed")),
        ("session", "`HSET` and `EXPIRE` as a pipeline", Rate(workloads.SESSION, via="printed")),
        ("mset", "`MSET` of 2 keys", Rate(workloads.mset(2), via="printed")),
        ("set-16", "`SET`, depth 16", Rate(SET, depth=16, via="printed")),
    ]
    cache: list[tuple[str, str, Measure]] = [
        ("set", "`SET`", partial(printed_rate, SET)),
        ("limiter", "`MULTI` of `INCR` and `EXPIRE`", partial(printed_rate, workloads.LIMITER)),
    ]
    return [
        *queue_rows(),
        *application_rows("store", VALKEY, store),
        *application_rows("cache", replace(VALKEY, sync="never"), cache),
        *standalone_rows(),
    ]
