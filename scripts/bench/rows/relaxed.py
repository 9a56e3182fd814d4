"""What does a cache gain in a relaxed database? Syncs are 2 ms slower, and the cache has database 3."""

from dataclasses import replace
from functools import partial

from load import Load
from resp import expect
from results import Figures
from row import PER_SECOND, Row, Turn
from rows.cluster import Measure, with_delay
from settings import Settings
from stores import CLUSTER, VALKEY, Spec, addresses
from tools import metered, stepwise
from workloads import GROWING_CACHE, MOSTLY_READS, SET, Workload

DATABASE = 3
DELAY_MS = 2
# The queue works so much longer than the client beside it, whose last request must still meet it.
QUEUE_MARGIN_SECONDS = 0.2
# A little more than the keys that GROWING_CACHE reads.
LIMIT = "2mb"


def set_latency(turn: Turn) -> Figures:
    """One client at one server sets keys of all slots, so two of three requests are forwarded."""
    with Load(turn.store, SET, database=DATABASE) as load:
        load.run(seconds=turn.settings.warm_up_seconds())
        latencies = sorted(load.run(seconds=turn.settings.seconds).latencies)
    return {"value": latencies[len(latencies) // 2] * 1000, "p99_ms": latencies[len(latencies) * 99 // 100] * 1000}


def set_latency_beside_queue(turn: Turn) -> Figures:
    """The queue is in database 0, which is synced. Its 50 clients are another process, so that they do not delay Python."""
    seconds = turn.settings.warm_up_seconds() + turn.settings.seconds + QUEUE_MARGIN_SECONDS
    command = [turn.programs / "kvbench", "queues", "enqueue", "--stepwise", "-s", addresses(turn.store.ports), "--duration", seconds]
    figures: Figures = {}
    queue = stepwise(turn.store, command, meanwhile=lambda: figures.update(set_latency(turn)))
    return figures | {"queue_jobs": queue["value"]}


def mixed_rate(turn: Turn, workload: Workload = MOSTLY_READS) -> Figures:
    """Counts requests. 50 connections are spread over the servers."""
    with Load(turn.store, workload, ports=turn.store.ports, connection_count=50, database=DATABASE) as load:
        load.run(seconds=turn.settings.warm_up_seconds())
        with metered(turn.store) as usage:
            outcome = load.run(seconds=turn.settings.seconds)
    count = len(outcome.latencies) * len(workload.steps)
    return {"value": count / outcome.seconds, **usage.per_operation(count)}


def rate_at_limit(turn: Turn) -> Figures:
    with turn.store.client() as client:
        expect(client.call("CONFIG", "SET", "maxmemory", LIMIT, "maxmemory-policy", "allkeys-lru"), "OK")
    return mixed_rate(turn, GROWING_CACHE)


def row(name: str, title: str, unit: str, measure: Measure, synced: Spec, peers: dict[str, Spec]) -> Row:
    ours = replace(synced, relaxed_databases=str(DATABASE))
    return Row(f"relaxed-{name}", title, unit, partial(with_delay, DELAY_MS, measure), ours, peers, is_new=True)


def mixed_row(form: str, synced: Spec) -> Row:
    peers = {
        "interval": replace(synced, sync="interval=1000"),
        "valkey-wait": replace(VALKEY, sync="never"),
        "valkey-standalone": replace(VALKEY, sync="never", server_count=1),
    }
    return row(f"mixed-{form}", form, PER_SECOND, mixed_rate, synced, peers)


def limit_row(spread: Spec, pinned: Spec) -> Row:
    peer = replace(spread, relaxed_databases=str(DATABASE), purpose="limit")
    return row("limit", "pinned, at its limit", PER_SECOND, rate_at_limit, replace(pinned, purpose="limit"), {"spread": peer})


def rows(_: Settings) -> list[Row]:
    pinned = replace(CLUSTER, ecs_flags=("--pin", str(DATABASE)))
    return [
        row("set", "on idle servers", "ms", set_latency, CLUSTER, {"synced": CLUSTER}),
        row("set-busy", "beside a busy synced queue", "ms", set_latency_beside_queue, CLUSTER, {"synced": CLUSTER}),
        mixed_row("spread", CLUSTER),
        mixed_row("pinned", pinned),
        limit_row(CLUSTER, pinned),
    ]
