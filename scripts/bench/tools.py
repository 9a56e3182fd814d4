"""Clients that are programs of their own: kvbench, redis-benchmark, Sidekiq and BullMQ."""

import json
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass

from processes import Arguments, client, output_of
from results import Figures
from row import Turn
from settings import BenchError
from stores import Store, addresses

# The libraries do not tell refusals from unknown outcomes, and report both as failed.
ERRORS = ("refused", "unknown", "failed", "wrong")
# Fewer requests would end before redis-benchmark's clock shows any time.
REQUEST_COUNT_MIN = 2000


@dataclass
class Usage:
    """What the servers used: processor time of all, and syncs and synced bytes of the busiest."""

    cpu_us: float = 0
    syncs: float = 0
    bytes: float = 0

    def per_operation(self, count: int) -> Figures:
        return {name: total / count for name, total in vars(self).items()}


@contextmanager
def metered(store: Store) -> Iterator[Usage]:
    """The usage is filled in when the block ends."""
    usage = Usage()
    cpu_before = store.cpu_seconds()
    counts_before = store.sync_counts()
    yield usage
    usage.cpu_us = (store.cpu_seconds() - cpu_before) * 1e6
    pairs = list(zip(counts_before, store.sync_counts(), strict=True))
    usage.syncs = max(new[0] - old[0] for old, new in pairs)
    usage.bytes = max(new[1] - old[1] for old, new in pairs)


def stepwise(store: Store, command: Arguments, variables: Mapping[str, str] | None = None, meanwhile: Callable[[], None] | None = None) -> Figures:
    """Runs `kvbench queues --stepwise`, or a program that behaves alike, and returns its rate.

    The program prints `ready`, waits for a line, works, prints a JSON object, and waits again. The
    servers' counters are read in the two waits, so connecting is not counted. `meanwhile` runs while
    the program works.
    """
    with client(command, variables) as program:
        assert program.stdin and program.stdout
        if program.stdout.readline() != "ready\n":
            raise BenchError(f"{command[0]} did not start")
        with metered(store) as usage:
            print(file=program.stdin, flush=True)
            if meanwhile:
                meanwhile()
            report = json.loads(program.stdout.readline() or "{}")
    if not report.get("operations") or any(report.get(kind) for kind in ERRORS):
        raise BenchError(f"{command[0]} reported {report}")
    latencies = {name: report[name] for name in ("p50_us", "p99_us") if name in report}
    return {"value": report["operations"] / report["seconds"], **latencies, **usage.per_operation(report["operations"])}


def kvbench_queues(turn: Turn, ports: list[int], *flags: object) -> Figures:
    command = [turn.programs / "kvbench", "queues", *flags, "--stepwise", "-s", addresses(ports), "--duration"]
    stepwise(turn.store, [*command, turn.settings.warm_up_seconds()])
    return stepwise(turn.store, [*command, turn.settings.seconds])


def kvbench(turn: Turn, *flags: object) -> str:
    """Runs kvbench in the store's own protocol. Each call has another seed, or it would find its keys cached."""
    protocol = "ringcask" if turn.store.spec.kind == "ringcask" else "redis"
    tls = ["--tls-ca", turn.store.folder / "certs/ca.pem"] if turn.store.spec.has_tls else []
    seed = turn.store.random.getrandbits(32)
    return output_of(turn.programs / "kvbench", "--proto", protocol, "-s", addresses(turn.store.ports), "--seed", seed, *tls, *flags)


def kvbench_rate(turn: Turn, *flags: object) -> Figures:
    seconds = turn.settings.seconds
    (run,) = json.loads(kvbench(turn, *flags, "--json", "--duration", seconds, "--warmup", seconds / 5))["targets"][0]["runs"]
    if any(run.get(kind) for kind in (*ERRORS, "not_found")):
        raise BenchError(f"kvbench reported {run}")
    return {"value": run["ops_per_second"], "p99_us": run["latency_us"]["p99"]}


def redis_benchmark(store: Store, count: int, *words: object) -> Figures:
    """Sends `count` requests on 50 connections, to 100,000 keys with values of 100 bytes."""
    with metered(store) as usage:
        output = output_of("redis-benchmark", "--csv", "-h", "127.0.0.1", "-p", store.ports[0], "-r", 100_000, "-d", 100, "-n", count, *words)
    # The columns are the test, the rate, and the mean, least, p50, p95, p99 and highest latency in ms.
    # The test is named by its words, whose quotes are not escaped.
    cells = output.splitlines()[-1].strip('"').rsplit('","', 7)
    return {"value": float(cells[1]), "p99_us": float(cells[6]) * 1000, **usage.per_operation(count)}


def redis_benchmark_rate(turn: Turn, *words: object) -> Figures:
    """redis-benchmark runs for a number of requests, so the warm-up finds out how many fill a turn."""
    begun_at = time.monotonic()
    sent_count = 0
    rate = 0.0
    while (seconds_left := begun_at + turn.settings.warm_up_seconds() - time.monotonic()) > 0:
        count = max(REQUEST_COUNT_MIN, int(rate * seconds_left))
        redis_benchmark(turn.store, count, *words)
        sent_count += count
        rate = sent_count / (time.monotonic() - begun_at)
    return redis_benchmark(turn.store, max(REQUEST_COUNT_MIN, int(rate * turn.settings.seconds)), *words)
