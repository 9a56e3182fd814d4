"""How fresh is a standby site, and how soon does it serve?

Each row has a cluster of three servers, which is loaded once.

* `standby-build`: the time of `restore HISTORY FOLDER` for 100,000 values of 1,000 bytes, divided by
  that of `restore --cluster` into three new servers. The goal is a fifth.
* `standby-promotion`: the data is a queue and a million values of 1,000 bytes. A follower is at the
  newest moment, and the second site's ECS and two empty servers run. The time is from the start of
  `restore --finish` to the first job that a worker pops. `all_writes_seconds` is the time until no
  slot refuses writes. The goals are 5 s and 40 s.
* `standby-age`: the greatest age of the follower's moment for 15 s, with `--every 1s`, while clients
  overwrite 10,000 of a million values of 100 bytes a second. Their rate is fixed, because both sites
  and the bucket share this machine. The remote is `rclone serve s3` behind a relay that adds 100 ms
  to each request. Empty files of an older chain fill it up to a week's 60,480 at the default
  interval. The goal is 5 s.
"""

import json
import re
import shutil
import signal
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from urllib.request import urlopen

from bucket import bucket
from processes import RUN_SECONDS_MAX, Server, client, output_of
from resp import Client, expect, try_call
from results import Figures
from row import Row, Turn
from rows.history import EVERY_SECONDS, FILES_IN_A_WEEK, LOOK_SECONDS, REQUEST_SECONDS, history, kvclient, recipient, recording, sets, ship
from settings import BenchError, Settings
from stores import CLUSTER, Store, addresses, listening_port, temporary
from tools import kvbench

SMALL = replace(CLUSTER, purpose="standby build")
LARGE = replace(CLUSTER, purpose="standby promotion")
BUSY = replace(CLUSTER, purpose="standby age")

VALUE_LEN = 1000
SMALL_PART = 10
WATCH_SECONDS = 15
WRITE_RATE = 10_000


def record_values(turn: Turn, count: int) -> None:
    """Loads values, and has their base read."""
    kvbench(turn, "--mix", "set", "--keys", count, "--value-bytes", VALUE_LEN, "--load", "--ops", 0, "--connections", 12, "--depth", 64)
    with recording(turn):
        pass


def seconds_of(*command: object) -> float:
    begun_at = time.monotonic()
    output_of(*command)
    return time.monotonic() - begun_at


def build_ratio(turn: Turn) -> Figures:
    store = turn.store
    count = turn.settings.data_keys // SMALL_PART
    store.once("load", lambda: record_values(turn, count))
    with temporary(store) as empty:
        cluster_seconds = seconds_of(*kvclient(empty, "restore", "--cluster", history(store)))
        expect(try_call(empty.ports[0], "DBSIZE"), count)
        seconds = seconds_of(*kvclient(empty, "restore", history(store), empty.folder / "built"))
        server = empty.launch([store.programs / "kvserver", "--dir", empty.folder / "built", "--port", 0])
        expect(try_call(listening_port(server), "DBSIZE"), count)
    return {"value": seconds / cluster_seconds, "seconds": seconds, "cluster_seconds": cluster_seconds}


@contextmanager
def running(command: list[object], log: Path) -> Iterator[Server]:
    server = Server(command, log, {})
    try:
        yield server
    finally:
        server.stop(signal.SIGKILL)


@contextmanager
def following(store: Store, site: Path, *source: object) -> Iterator[Server]:
    """Runs a follower into `site/next`, which has a moment when the block begins. `site` is deleted at its end."""
    site.mkdir()
    try:
        with running(kvclient(store, "restore", *source, site / "next", "--follow", "--metrics-port", 0), site / "follower.log") as follower:
            follower.wait_until(lambda: "the folder is at the restore point" in follower.output())
            yield follower
    finally:
        shutil.rmtree(site, ignore_errors=True)


def pop_job(port: int, password: str) -> bool:
    try:
        with Client(port) as worker:
            worker.call("AUTH", password)
            return worker.call("LPOP", "jobs") == "first"
    except (BenchError, OSError):
        return False


def promotion_seconds(turn: Turn) -> Figures:
    store = turn.store

    def prepare() -> None:
        store.add_application("--queue")
        with store.client() as producer:
            producer.call("AUTH", store.password)
            producer.call("RPUSH", "jobs", "first")
        record_values(turn, turn.settings.data_keys)

    store.once("load", prepare)
    site = store.folder / "site"
    with following(store, site, history(store)), ExitStack() as processes:
        ecs = processes.enter_context(running([store.programs / "ecs", "--port", 0, "--dir", site / "ecs", "--await-data"], site / "ecs.log"))
        ecs_address = f"127.0.0.1:{listening_port(ecs)}"

        def start_server(name: str) -> Server:
            command = [store.programs / "kvserver", "--dir", site / name, "--log-level", "warn", "--bootstrap", ecs_address, "--port", 0]
            return processes.enter_context(running(command, site / f"{name}.log"))

        def takes_all_writes() -> bool:
            time.sleep(LOOK_SECONDS)
            slots = json.loads(output_of(store.programs / "kvclient", "cluster", "--ecs", ecs_address, "status", "--json"))["slots"]
            return not any(slots[kind] for kind in ("without_primary", "refusing_writes", "waiting"))

        for name in ("one", "two"):
            listening_port(start_server(name))
        ecs.wait_until(lambda: ecs.output().count(" registered") >= 2)
        begun_at = time.monotonic()
        finish_seconds = seconds_of(*kvclient(store, "restore", history(store), site / "next", "--finish"))
        promoted = start_server("next")
        port = listening_port(promoted)
        promoted.wait_until(lambda: pop_job(port, store.password))
        seconds = time.monotonic() - begun_at
        promoted.wait_until(takes_all_writes)
        all_writes_seconds = time.monotonic() - begun_at
        expect(try_call(port, "DBSIZE"), turn.settings.data_keys)
    return {"value": seconds, "finish_seconds": finish_seconds, "all_writes_seconds": all_writes_seconds}


def moment_age(follower: Server) -> float:
    (address,) = re.findall(r"^metrics (\S+)$", follower.output(), re.MULTILINE)
    with urlopen(f"http://{address}/metrics") as reply:
        (age,) = re.findall(r"^ringcask_standby_moment_age_seconds (\S+)$", reply.read().decode(), re.MULTILINE)
    return float(age)


def greatest_age(turn: Turn) -> Figures:
    store = turn.store
    files = store.folder / "s3/bucket/history"

    def prepare() -> None:
        kvbench(turn, *sets(turn), "--load", "--ops", 0, "--connections", 12, "--depth", 256)
        ship(turn, files)
        for number in range(turn.settings.scaled(FILES_IN_A_WEEK)):
            (files / f"{1:013}-{number:013}-{number * EVERY_SECONDS * 1000:013}.moment.zst.age").touch()

    store.once("load", prepare)
    load = [turn.programs / "kvbench", "-s", addresses(store.ports), *sets(turn), "--rate", turn.settings.scaled(WRITE_RATE), "--duration", RUN_SECONDS_MAX]
    with bucket(store.folder / "s3", REQUEST_SECONDS) as remote:
        sending = ("--every", "1s", "--remote", f"{remote}/history", "--recipient", recipient(store))
        source = (f"{remote}/history", "--identity", store.folder / "key")
        with recording(turn, *sending), following(store, store.folder / "site", *source) as follower, client(load) as clients:
            # An idle source has had no new moments, so the ages count from the first one under load.
            begun_at = time.monotonic()

            def has_new_moment() -> bool:
                time.sleep(LOOK_SECONDS)
                return moment_age(follower) < time.monotonic() - begun_at

            follower.wait_until(has_new_moment)
            ages = [moment_age(follower)]
            end_at = time.monotonic() + max(3, turn.settings.scaled(WATCH_SECONDS))
            while time.monotonic() < end_at:
                time.sleep(LOOK_SECONDS)
                ages.append(moment_age(follower))
            if clients.poll() is not None:
                raise BenchError("the clients have ended")
    return {"value": max(ages), "mean_seconds": sum(ages) / len(ages)}


def rows(_: Settings) -> list[Row]:
    return [
        Row("standby-build", "building a folder from a base", "× the time of `restore --cluster`", build_ratio, SMALL, {}, is_new=True),
        Row("standby-promotion", "from the promotion to a queue's first job", "s", promotion_seconds, LARGE, {}, is_new=True),
        Row("standby-age", "the greatest age of the standby's restore point, under load", "s", greatest_age, BUSY, {}, is_new=True),
    ]
