"""How many operations a second does a cluster execute, beside a Valkey that makes the same promise?"""

import hashlib
import os
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cache, partial
from pathlib import Path
from typing import Literal

import workloads
from load import Load, new_prefix
from processes import output_of
from relay import relayed
from resp import connect
from results import Figures
from row import PER_SECOND, Row, Turn
from rows.standalone import GET, resp_rate
from settings import TOP, Settings
from stores import CLUSTER, QUEUE, VALKEY, Store
from tools import kvbench_queues, metered, stepwise
from workloads import ENQUEUE, JOBS, LPUSH, MIXED, PUSH, SET, ZADD, Workload

WORKERS = TOP / "tests/clients/workers"
Measure = Callable[[Turn], Figures]


def primary_port(store: Store, tag: str) -> int:
    """Asks a Ringcask server for the primary of a tag's slot."""
    with connect(store.ports[0]) as connection, connection.makefile() as lines:
        connection.sendall(b"keyrange\r\n")
        reply = next(line for line in lines if line.startswith("keyrange"))
    token = hashlib.md5(tag.encode()).hexdigest()
    arcs = sorted(arc.split(",") for arc in reply.split()[1].rstrip(";").split(";"))
    # The last arc wraps around.
    address = next((server for start, _, server in reversed(arcs) if start <= token), arcs[-1][2])
    return int(address.rsplit(":", 1)[1])


@dataclass(frozen=True)
class Rate:
    """Measures a workload with the benchmark's own client."""

    workload: Workload
    connection_count: int = 50
    depth: int = 1
    # The servers that get the connections. `printed` is the address of `app add`. `primary` and `other` refer to the tag.
    via: Literal["all", "printed", "primary", "other"] = "all"
    has_tag: bool = False
    # Each connection does one operation.
    is_burst: bool = False

    def ports(self, store: Store, prefix: str) -> list[int]:
        if self.via == "all" or len(store.ports) == 1:
            return store.ports
        if self.via == "printed":
            return [store.printed_port()]
        primary = primary_port(store, prefix.strip("{}:"))
        return [primary] if self.via == "primary" else [port for port in store.ports if port != primary][:1]

    def __call__(self, turn: Turn) -> Figures:
        # New keys are empty. Deleting the old ones would leave work for the next turn.
        prefix = new_prefix(is_tag=self.has_tag)
        ports = self.ports(turn.store, prefix)
        load = Load(turn.store, self.workload, ports=ports, connection_count=self.connection_count, depth=self.depth, prefix=prefix)
        with load:
            if not self.is_burst:
                load.run(seconds=turn.settings.warm_up_seconds())
            with metered(turn.store) as usage:
                outcome = load.run(count=self.connection_count) if self.is_burst else load.run(seconds=turn.settings.seconds)
        latencies = sorted(outcome.latencies)
        count = len(latencies) * self.depth
        percentiles = {f"p{percent}_us": latencies[len(latencies) * percent // 100] * 1e6 for percent in (50, 99)}
        return {"value": count / outcome.seconds, **percentiles, **usage.per_operation(count)}


def consumers_rate(flags: str, turn: Turn) -> Figures:
    with relayed(turn.store) as ports:
        return kvbench_queues(turn, ports, *flags.split())


@cache
def node_modules() -> Path:
    output_of(TOP / "tests/clients/run.sh", "--install")
    return Path(os.environ.get("CLIENTS_DIR", TOP / "target/clients")) / "node/node_modules"


def library_rate(library: str, turn: Turn) -> Figures:
    """One process at one server runs 50 jobs at a time, and each job enqueues the next."""
    queue = new_prefix().rstrip(":")
    variables = {"RUN_SECONDS": str(turn.settings.seconds), "WARM_UP_SECONDS": str(turn.settings.warm_up_seconds())}
    if library == "sidekiq":
        command = ["sidekiq", "--require", WORKERS / "sidekiq_chains.rb", "--concurrency", 50, "--queue", queue]
    else:
        command = ["node", WORKERS / "bullmq_chains.js", 50, queue]
        variables["NODE_PATH"] = str(node_modules())
    store = turn.store
    login = f"default:{store.password}@" if store.password else ""
    with relayed(store) as ports:
        port = ports[store.ports.index(store.printed_port())]
        return stepwise(store, command, variables | {"REDIS_URL": f"redis://{login}127.0.0.1:{port}"})


def with_delay(delay_ms: float, measure: Measure, turn: Turn) -> Figures:
    turn.store.delay_syncs(delay_ms if turn.settings.sync_delay_ms is None else turn.settings.sync_delay_ms)
    return measure(turn)


def row(name: str, title: str, measure: Measure, delay_ms: float = 0, server_count: int = 3) -> Row:
    ours = replace(CLUSTER, server_count=server_count)
    return Row(name, title, PER_SECOND, partial(with_delay, delay_ms, measure), ours, {"valkey": VALKEY})


def pinned_rows() -> list[Row]:
    """The clients are those of the rows with a spread database, but use a `--queue`."""
    libraries = [("sidekiq", "Sidekiq, at one server"), ("bullmq", "BullMQ, at one server")]
    spread = [
        *(row(f"pin3-{name}", title, partial(library_rate, name)) for name, title in libraries),
        *(row(f"pin3-{name}-2ms", title, partial(library_rate, name), 2) for name, title in libraries),
        row("pin6-job", "job, over six servers", Rate(JOBS), server_count=6),
        row("pin6-enqueue-2ms", "enqueue, over six servers", Rate(ENQUEUE), 2, server_count=6),
        row("pin6-job-2ms", "job, over six servers", Rate(JOBS), 2, server_count=6),
    ]
    pinned = [replace(one, ours=replace(QUEUE, server_count=one.ours.server_count)) for one in spread]
    # Sidekiq needs no votes in either form, so pinning must at least cost it nothing.
    return [replace(one, peers={**one.peers, "spread": CLUSTER}) if one.name == "pin3-sidekiq-2ms" else one for one in pinned]


def rows(_: Settings) -> list[Row]:
    return [
        row("resp3-get-16", "`GET`, depth 16", partial(resp_rate, GET, 16)),
        row("w3-plain-get", "`GET`", Rate(workloads.GET)),
        row("w3-plain-set", "`SET`", Rate(SET)),
        row("w3-lpush", "`LPUSH`", Rate(LPUSH)),
        row("w3-zadd", "`ZADD`", Rate(ZADD)),
        row("w3-enqueue", "enqueue", Rate(ENQUEUE)),
        row("w3-job", "job", Rate(JOBS)),
        row("w3-one-lpush", "`LPUSH`, 1 connection", Rate(LPUSH, 1)),
        row("w3-one-enqueue", "enqueue, 1 connection", Rate(ENQUEUE, 1)),
        row("w3-one-job", "job, 1 connection", Rate(JOBS, 1)),
        row("w3-tag", "job with a tag", Rate(JOBS, has_tag=True)),
        row("w3-tag-primary", "job with a tag, at its primary", Rate(JOBS, has_tag=True, via="primary")),
        row("w3-tag-other", "job with a tag, through another server", Rate(JOBS, has_tag=True, via="other")),
        row("w3-pipeline-multi", "enqueues in one pipeline of 1,000", Rate(PUSH, 1, depth=1000, is_burst=True)),
        row("w3-pipeline-mixed", "six mixed writes, in one pipeline of 1,002", Rate(MIXED, 1, depth=167, is_burst=True)),
        row("w3-idle-xadd-1", "`XADD` and 50 ms of pause, 1 consumer", partial(consumers_rate, "xadd -c 1 --pause 50ms")),
        row("w3-idle-xadd-300", "`XADD` and 50 ms of pause, 300 consumers", partial(consumers_rate, "xadd -c 300 --pause 50ms")),
        row("w3-idle-brpop-1", "a job for `BRPOP` over 1 queue", partial(consumers_rate, "brpop -c 1")),
        row("w3-idle-brpop-100", "a job for `BRPOP` over 100 queues", partial(consumers_rate, "brpop -c 1 --lists 100")),
        row("w3-burst-10ms", "enqueues in a burst of 300", Rate(PUSH, 300, is_burst=True), 10),
        row("w3-mixed-2ms", "a pipeline of six mixed writes, 1 connection", Rate(MIXED, 1), 2),
        row("w3-enqueue-2ms", "enqueue, over three servers", Rate(ENQUEUE), 2),
        row("w3-300-enqueue-2ms", "enqueue, 300 connections over three servers", Rate(ENQUEUE, 300), 2),
        row("w3-job-2ms", "job, over three servers", Rate(JOBS), 2),
        row("w3-300-job-2ms", "job, 300 connections over three servers", Rate(JOBS, 300), 2),
        row("w3-sidekiq-2ms", "Sidekiq, at one server", partial(library_rate, "sidekiq"), 2),
        row("w3-bullmq-2ms", "BullMQ, at one server", partial(library_rate, "bullmq"), 2),
        row("w6-enqueue-2ms", "enqueue, over six servers", Rate(ENQUEUE), 2, server_count=6),
        row("w6-job-2ms", "job, over six servers", Rate(JOBS), 2, server_count=6),
        *pinned_rows(),
    ]
