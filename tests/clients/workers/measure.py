"""Measures one row of scripts/bench-workers.sh on running stores, and prints a line of Markdown for each store.

The load comes from `kvbench queues --stepwise`, or from a program of this folder that behaves alike: it prints `ready`, waits for a
line, works, prints a JSON object, and waits again. The servers' counters are read in the two waits, so connecting is not counted.

Arguments that are not listed here go to kvbench. The exit code is 1 if a run failed, a reply was wrong, or `ringcask` had an error.
"""

import argparse
import ctypes
import hashlib
import json
import os
import random
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median

HERE = Path(__file__).resolve().parent
# A store's merges and write-backs slow down whoever is next.
PAUSE_SECONDS = 0.2
# How much longer than --seconds a run may take. A library would wait for a lost job for ever.
OVERTIME_SECONDS_MAX = 120
# The libraries do not tell refusals from unknown outcomes, and report both as failed.
ERRORS = ("refused", "unknown", "failed", "wrong")

Figures = dict[str, float]


@dataclass
class Store:
    name: str
    addresses: list[str]
    pids: list[int]
    runs: list[Figures] = field(default_factory=list)
    has_failed: bool = False

    def error_count(self, kind: str) -> int:
        return int(sum(run.get(kind, 0) for run in self.runs))


def parse_store(text: str) -> Store:
    name, addresses, *pids = text.split()
    return Store(name, addresses.split(","), [int(pid) for pid in pids])


def read_counters(folder: Path, pid: int) -> Figures:
    """Returns what syncs.c has counted for a server, and its processor time."""
    syncs, written = struct.unpack("QQ", (folder / str(pid)).read_bytes())
    clock = ctypes.c_int()
    if ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)) != 0:
        raise ProcessLookupError(f"server {pid} has ended")
    return {"syncs": syncs, "bytes": written, "cpu_us": time.clock_gettime(clock.value) * 1e6}


def find_primary(address: str, tag: str) -> str:
    """Asks a Ringcask server for the primary of a tag's slot."""
    host, port = address.rsplit(":", 1)
    with socket.create_connection((host, int(port)), timeout=10) as connection:
        connection.sendall(b"keyrange\r\n")
        reply = next(line for line in connection.makefile() if line.startswith("keyrange"))
    token = hashlib.md5(tag.encode()).hexdigest()
    arcs = sorted(arc.split(",") for arc in reply.split()[1].rstrip(";").split(";"))
    # The last arc wraps around.
    return next((server for start, _, server in reversed(arcs) if start <= token), arcs[-1][2])


def choose_addresses(store: Store, via: str | None, tag: str) -> list[str]:
    if via in (None, "all") or len(store.addresses) == 1:
        return store.addresses
    primary = find_primary(store.addresses[0], tag)
    return [primary] if via == "primary" else [next(address for address in store.addresses if address != primary)]


def start_load(args: argparse.Namespace, store: Store, name: str) -> subprocess.Popen[str]:
    """Starts the load on keys that have `name` in them."""
    addresses = choose_addresses(store, args.tagged_via, name)
    if args.workload == "sidekiq":
        command = ["sidekiq", "--require", str(HERE / "sidekiq_chains.rb"), "--concurrency", args.connections, "--queue", name]
    elif args.workload == "bullmq":
        command = ["node", str(HERE / "bullmq_chains.js"), args.connections, name]
    else:
        command = [args.kvbench, "queues", args.workload, "--stepwise", "-s", ",".join(addresses), "-c", args.connections]
        command += ["--duration", str(args.seconds), *args.kvbench_flags]
        command += ["--database", "1", "--prefix", f"{{{name}}}:"] if args.tagged_via else ["--prefix", f"{name}:"]
        if store.name == "kvrocks":
            command.append("--exact-trim")
    env = os.environ | {"REDIS_URL": f"redis://{addresses[0]}", "RUN_SECONDS": str(args.seconds)}
    # It would override the address.
    env.pop("REDIS_PROVIDER", None)
    limit = ["timeout", "--foreground", "--signal=KILL", str(args.seconds + OVERTIME_SECONDS_MAX)]
    return subprocess.Popen(limit + command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def run_once(args: argparse.Namespace, store: Store, name: str) -> Figures:
    with start_load(args, store, name) as load:
        if load.stdout.readline() != "ready\n":
            raise ChildProcessError("the load did not start")
        time.sleep(PAUSE_SECONDS)
        before = [read_counters(args.syncs_dir, pid) for pid in store.pids]
        print(file=load.stdin, flush=True)
        report = load.stdout.readline()
        after = [read_counters(args.syncs_dir, pid) for pid in store.pids]
    if not report:
        raise ChildProcessError("the load ended without a report")
    run = json.loads(report)
    run["rate"] = run["operations"] / run["seconds"]
    if run["operations"] > 0:
        for counter, combine in (("syncs", max), ("bytes", max), ("cpu_us", sum)):
            run[counter] = combine(new[counter] - old[counter] for old, new in zip(before, after)) / run["operations"]
    return run


def cell(values: Iterable[float]) -> str:
    """Returns the median with at least three digits, or nothing if there are no values."""
    values = list(values)
    if not values:
        return ""
    value = median(values)
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def line(title: str, store: Store, first: Store) -> str:
    def column(name: str) -> str:
        return cell(run[name] for run in store.runs if name in run)

    ratios = [ours["rate"] / its["rate"] for ours, its in zip(first.runs, store.runs) if store is not first and its["rate"] > 0]
    errors = [f"{store.error_count(kind)} {kind}" for kind in ERRORS if store.error_count(kind)]
    if store.has_failed:
        errors.append("FAILED")
    cells = [title if store is first else "", store.name, column("rate"), cell(ratios)]
    cells += map(column, ("seconds", "p50_us", "p99_us", "syncs", "bytes", "cpu_us"))
    return f"| {' | '.join(cells)} | {', '.join(errors) or 0} |"


def parse_args() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("workload", help="sidekiq, bullmq, or one of `kvbench queues`")
    parser.add_argument("--store", type=parse_store, action="append", required=True, metavar="'NAME ADDRESS,… PID …'")
    parser.add_argument("--title", required=True)
    parser.add_argument("--kvbench", required=True)
    parser.add_argument("--syncs-dir", type=Path, required=True)
    parser.add_argument("--connections", required=True)
    parser.add_argument("--runs", type=int, required=True)
    parser.add_argument("--seconds", type=float, required=True)
    parser.add_argument("--delay-ms", type=float, default=0, help="added to every sync")
    parser.add_argument("--tagged-via", choices=("all", "primary", "other"), help="use a tag in database 1, through these servers")
    args, unknown = parser.parse_known_args()
    args.kvbench_flags = unknown
    return args


def main() -> int:
    args = parse_args()
    stores: list[Store] = args.store
    # The servers have mapped the file, so it must not be truncated.
    with (args.syncs_dir / "delay").open("r+b") as file:
        file.write(struct.pack("Q", round(args.delay_ms * 1000)))
    for _ in range(args.runs):
        # New keys are empty. Deleting the old ones would leave work for the next run.
        name = random.randbytes(4).hex()
        for store in random.sample(stores, len(stores)):
            if store.has_failed:
                continue
            try:
                store.runs.append(run_once(args, store, name))
            except OSError as error:
                print(f"{args.title}: {store.name}: {error}", file=sys.stderr)
                store.has_failed = True
    title = f"{args.title}, {args.delay_ms:g} ms" if args.delay_ms else args.title
    is_bad = False
    for store in stores:
        print(line(title, store, stores[0]))
        forbidden = ERRORS if store.name == "ringcask" else ("wrong",)
        is_bad |= store.has_failed or any(map(store.error_count, forbidden))
    return int(is_bad)


if __name__ == "__main__":
    sys.exit(main())
