"""What does a history cost three servers, how fresh is it, and how long does its restore take?

The rows share one cluster and one history, in their order. No recorder runs between their turns.

The cluster has a million values of 100 bytes. Its clients are 50 connections of kvbench that
overwrite random keys as fast as they can. A recorder takes a moment at its start and goes on with
its folder. So the rows start one for each increment that they need, and do not wait ten seconds for
it.

* `history-increment`: the servers' processor time for an increment of 1,000 changes, less what they
  use idle in that time. It includes the recorder's new connections. The row also prints the file's
  `bytes`. The goal is about the same with ten times the keys.
* `history-restore`: the time of a restore from the base and 360 increments of 1,000 changes,
  divided by that from a file with the same keys. Each goes into three new servers. The goal is 2 at
  most.
* `history-rate`: a turn lasts ten seconds, and has one moment with its increment in the middle. The
  peer is a second cluster with the same keys, which never had a recorder. The goal is 0.9 of the
  peer's.
* `history-wait`: the slowest put in each of those turns. What it exceeds the peer's by is the wait
  that a moment adds. The goal is 50 ms more.
* `history-age`, `history-age-rebalance`: the greatest age of the newest moment that a server knows:
  for 20 s, and from the start of a fourth server until a moment follows its last copy. The goal is
  20 s.
* `history-age-remote`: the same for 20 s with `--every 1s` and a remote: `rclone serve s3` behind a
  relay that adds 100 ms to each request. The goal is 5 s.
* `history-restore-remote`: the time of a restore from that remote, divided by that from a folder.
  Empty files of an older chain fill both up to a week's 60,480. That server lists slowly, so the
  row also prints `listing_seconds`. The goal is 2 at most.
"""

import json
import shutil
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from bucket import bucket
from processes import RUN_SECONDS_MAX, Server, client, output_of
from resp import expect, try_call
from results import Figures
from row import PER_SECOND, Row, Turn
from rows.large_slot import figure
from settings import BenchError, Settings
from stores import CLUSTER, Store, addresses, listening_port, temporary
from tools import ERRORS, kvbench

RECORDED = replace(CLUSTER, purpose="history")
UNRECORDED = replace(CLUSTER, purpose="no history")

EVERY_SECONDS = 10
CHANGE_COUNT = 1000
INCREMENTS_IN_AN_HOUR = 360
FILES_IN_A_WEEK = 7 * 24 * INCREMENTS_IN_AN_HOUR
REQUEST_SECONDS = 0.1
# The servers finish the syncs of writes, or a recorder's last request, in this time.
SETTLE_SECONDS = 0.3
LOOK_SECONDS = 0.1


def every_seconds(turn: Turn) -> int:
    return turn.settings.scaled(EVERY_SECONDS)


def kvclient(store: Store, *words: object) -> list[object]:
    return [store.programs / "kvclient", "-s", addresses(store.ports), *words]


def sets(turn: Turn) -> tuple[object, ...]:
    """Returns the flags with which kvbench overwrites random keys."""
    return ("--mix", "set", "--keys", turn.settings.history_keys)


def history(store: Store) -> Path:
    return store.folder / "history"


@contextmanager
def recording(turn: Turn, *flags: object) -> Iterator[None]:
    """Runs a recorder. It takes a moment at its start, which can be restored when the block begins."""
    store = turn.store
    command = kvclient(store, "backup", "--to", history(store), "--follow", *(flags or ("--every", f"{every_seconds(turn)}s")))
    recorder = Server(command, store.folder / "recorder.log", {})
    try:
        recorder.wait_until(lambda: ("the remote has the restore point" if "--remote" in flags else "can be restored") in recorder.output())
        yield
    finally:
        recorder.stop(signal.SIGTERM)
    if len({file.name.split("-")[0] for file in history(store).glob("[0-9]*")}) != 1:
        raise BenchError(f"the chain has ended: {recorder.output()[-500:]}")


def prepare(turn: Turn) -> None:
    """Loads the keys once, and has the recorded cluster's base read."""

    def load() -> None:
        kvbench(turn, *sets(turn), "--load", "--ops", 0, "--connections", 12, "--depth", 256)
        if turn.store.spec == RECORDED:
            with recording(turn):
                time.sleep(SETTLE_SECONDS)

    turn.store.once("load", load)


def change_keys(turn: Turn) -> None:
    kvbench(turn, *sets(turn), "--ops", CHANGE_COUNT, "--warmup", 0, "--connections", 2, "--depth", 100)


def history_len(store: Store) -> int:
    return sum(file.stat().st_size for file in history(store).iterdir())


def increment_cost(turn: Turn) -> Figures:
    """Returns the servers' processor time for one increment, less that of idle servers."""
    prepare(turn)
    store = turn.store

    def cpu_and_clock() -> tuple[float, float]:
        return store.cpu_seconds(), time.monotonic()

    # Servers drop their lists of changes if the recorder is silent for a minute.
    with recording(turn):
        time.sleep(SETTLE_SECONDS)
    change_keys(turn)
    time.sleep(turn.settings.warm_up_seconds())
    len_before = history_len(store)
    idle_cpu, idle_at = cpu_and_clock()
    time.sleep(turn.settings.warm_up_seconds())
    begun_cpu, begun_at = cpu_and_clock()
    with recording(turn):
        time.sleep(SETTLE_SECONDS)
        ended_cpu, ended_at = cpu_and_clock()
    idle_seconds = (begun_cpu - idle_cpu) / (begun_at - idle_at) * (ended_at - begun_at)
    return {"value": (ended_cpu - begun_cpu - idle_seconds) * 1000, "idle_ms": idle_seconds * 1000, "bytes": history_len(store) - len_before}


def restore_seconds(turn: Turn, *source: object) -> float:
    with temporary(turn.store) as empty:
        begun_at = time.monotonic()
        output_of(*kvclient(empty, "restore", "--cluster", *source))
        seconds = time.monotonic() - begun_at
        expect(try_call(empty.ports[0], "DBSIZE"), turn.settings.history_keys)
    return seconds


def restore_ratio(turn: Turn) -> Figures:
    """An hour's increments are made by as many starts of the recorder, without the pauses between them."""
    prepare(turn)
    store = turn.store
    for _ in range(turn.settings.scaled(INCREMENTS_IN_AN_HOUR)):
        change_keys(turn)
        with recording(turn):
            pass
    output_of(*kvclient(store, "backup", "--to", store.folder / "backup"))
    file_seconds = restore_seconds(turn, store.folder / "backup")
    seconds = restore_seconds(turn, history(store))
    return {"value": seconds / file_seconds, "seconds": seconds, "file_seconds": file_seconds, "increments": len(list(history(store).glob("*.moment")))}


def measure_clients(turn: Turn) -> Figures:
    """Measures for the time between two moments. The warm-up puts one with its increment in the middle."""
    seconds = every_seconds(turn)
    output = kvbench(turn, *sets(turn), "--json", "--warmup", seconds / 2, "--duration", seconds)
    (run,) = json.loads(output)["targets"][0]["runs"]
    if any(run.get(kind) for kind in ERRORS):
        raise BenchError(f"kvbench reported {run}")
    return {"value": run["ops_per_second"], "p99_us": run["latency_us"]["p99"], "slowest_ms": run["latency_us"]["max"] / 1000}


def turns_of(store: Store) -> list[Figures]:
    """Returns the turns of `history-rate` that `history-wait` has not shown yet."""
    return store.once("turns", list)


def client_rate(turn: Turn) -> Figures:
    prepare(turn)
    if turn.store.spec == RECORDED:
        # The first start catches up, so that the second begins its ten seconds with the clients.
        with recording(turn):
            pass
        with recording(turn):
            figures = measure_clients(turn)
    else:
        figures = measure_clients(turn)
    turns_of(turn.store).append(figures)
    return figures


def longest_wait(turn: Turn) -> Figures:
    if not turns_of(turn.store):
        client_rate(turn)
    return {"value": turns_of(turn.store).pop(0)["slowest_ms"]}


def greatest_age(turn: Turn, work: Callable[[], list[object]], *flags: object) -> Figures:
    """Watches the newest moment under load, while the command that `work` returns runs, and until a moment follows it."""
    prepare(turn)
    store = turn.store
    load = [turn.programs / "kvbench", "-s", addresses(store.ports), *sets(turn), "--duration", RUN_SECONDS_MAX]

    def newest_at() -> float:
        return figure(store, "history_restorable_at_ms") / 1000

    with recording(turn, *flags), client(load) as clients:
        time.sleep(SETTLE_SECONDS)
        begun_at = time.time()
        ended_at = float("inf")
        age = 0.0
        with client(work()) as command:
            while (moment_at := newest_at()) < ended_at:
                if clients.poll() is not None or command.poll():
                    raise BenchError("the clients have ended, or the cluster has not settled")
                if command.returncode == 0:
                    ended_at = min(ended_at, time.time())
                age = max(age, time.time() - moment_at)
                time.sleep(LOOK_SECONDS)
    return {"value": age, "seconds": ended_at - begun_at}


def steady_age(turn: Turn) -> Figures:
    return greatest_age(turn, lambda: ["sleep", 1.5 * every_seconds(turn)])


def recipient(store: Store) -> str:
    """Returns the public key for the store's remote, whose secret key is in the file `key`."""
    store.once("key", lambda: output_of("age-keygen", "--output", store.folder / "key"))
    return output_of("age-keygen", "-y", store.folder / "key").strip()


def ship(turn: Turn, remote: Path) -> None:
    """Records until the remote has the whole history."""
    with recording(turn, "--remote", remote, "--recipient", recipient(turn.store)):
        pass


def remote_restore_ratio(turn: Turn) -> Figures:
    """Empty files of an older chain fill both places up to a week's number. They are only listed."""
    prepare(turn)
    store = turn.store
    files = store.folder / "week/bucket/history"
    copy = store.folder / "week-folder"
    ship(turn, files)
    shutil.copytree(history(store), copy)
    for number in range(turn.settings.scaled(FILES_IN_A_WEEK)):
        name = f"{1:013}-{number:013}-{number * EVERY_SECONDS * 1000:013}.moment"
        (copy / name).touch()
        (files / f"{name}.zst.age").touch()
    folder_seconds = restore_seconds(turn, copy)
    with bucket(store.folder / "week", REQUEST_SECONDS) as remote:
        # The bucket's server computes each file's digest at its first listing.
        output_of("rclone", "size", f"{remote}/history")
        begun_at = time.monotonic()
        output_of("rclone", "size", f"{remote}/history")
        listing_seconds = time.monotonic() - begun_at
        seconds = restore_seconds(turn, f"{remote}/history", "--identity", store.folder / "key")
    return {"value": seconds / folder_seconds, "seconds": seconds, "folder_seconds": folder_seconds, "listing_seconds": listing_seconds}


def remote_age(turn: Turn) -> Figures:
    prepare(turn)
    store = turn.store
    # The recorder catches up first, and the remote gets all that is old.
    ship(turn, store.folder / "s3/bucket/history")
    with bucket(store.folder / "s3", REQUEST_SECONDS) as remote:
        flags = ("--every", "1s", "--remote", f"{remote}/history", "--recipient", recipient(store))
        return greatest_age(turn, lambda: ["sleep", 2 * every_seconds(turn)], *flags)


def age_in_rebalance(turn: Turn) -> Figures:
    store = turn.store

    def add_server() -> list[object]:
        flags = ["--dir", store.folder / "joined", "--log-level", "warn", "--bootstrap", store.ecs_address, "--stay", "--port", 0]
        listening_port(store.launch([store.programs / "kvserver", *flags]))
        return kvclient(store, "cluster", "health", "--settled", "--wait", RUN_SECONDS_MAX)

    return greatest_age(turn, add_server)


def rows(_: Settings) -> list[Row]:
    without = {"without": UNRECORDED}
    return [
        Row("history-increment", "an increment of 1,000 changes", "ms of processor", increment_cost, RECORDED, {}, is_new=True),
        Row("history-restore", "a restore from a base and an hour of increments", "× the time from a file", restore_ratio, RECORDED, {}, has_one_round=True, is_new=True),
        Row("history-restore-remote", "a restore from a remote with a week of files", "× the time from a folder", remote_restore_ratio, RECORDED, {}, has_one_round=True, is_new=True),
        Row("history-rate", "puts a second", PER_SECOND, client_rate, RECORDED, without, is_new=True, has_fixed_turns=True),
        Row("history-wait", "the slowest put, ms", "ms", longest_wait, RECORDED, without, is_new=True),
        Row("history-age", "the greatest age of the newest moment, under load", "s", steady_age, RECORDED, {}, has_one_round=True, is_new=True),
        Row("history-age-remote", "the greatest age of the newest moment at a remote", "s", remote_age, RECORDED, {}, has_one_round=True, is_new=True),
        # It adds a server, so it comes last.
        Row("history-age-rebalance", "the same while a fourth server joins", "s", age_in_rebalance, RECORDED, {}, has_one_round=True, is_new=True),
    ]
