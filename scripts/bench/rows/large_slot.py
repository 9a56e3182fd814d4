"""How long does another client wait while a job looks at all keys of a pinned database?

The rows share one cluster with default timers, and change it in their order: some keys expire, some
are evicted, and a flush removes the rest. Then a new cluster shows the copy of larger values.
"""

import subprocess
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from functools import partial

from processes import environment, output_of
from resp import connect, encode, expect
from results import Figures
from row import Row, Turn
from rows.large import batches, longest_wait
from settings import BenchError, Settings
from stores import PINNED, Store, addresses, listening_port

KEY_COUNT = 10_000_000
VALUE_LEN = 32
# Values with which a copy is bound by `--move-rate`, and not by the processors.
LARGER_VALUE_LEN = 500
# One key in so many expires while the others are stored.
EXPIRING_PART = 100
SCAN_COUNT = 100
SCAN_PAGE_COUNT = 5000
# A whole backup would take minutes. Its first seconds build the copy's keydir.
BACKUP_SECONDS = 30
# The replicas finish a job, and merges begin, within this time.
AFTERMATH_SECONDS = 3

# Does the job in a slot of so many keys, and returns further figures.
Job = Callable[[Store, int], Figures]


def fill(store: Store, count: int, value_len: int) -> None:
    value = "v" * value_len
    with store.client() as client:
        for batch in batches(count):
            client.call("MSET", *(word for index in batch for word in (f"key:{index}", value)))
        for batch in batches(count // EXPIRING_PART):
            client.socket.sendall(encode(("SET", f"expiring:{index}", value, "PX", 1) for index in batch))
            expect([client.read() for _ in batch], ["OK"] * len(batch))


def kvclient(store: Store, *words: object) -> str:
    return output_of(store.programs / "kvclient", "-s", addresses(store.ports[:1]), *words)


def figure(store: Store, name: str, port: int | None = None) -> int:
    """Returns a field of a server's `info`, by default the first one's."""
    with connect(port or store.ports[0]) as connection, connection.makefile() as lines:
        connection.sendall(b"info\r\n")
        words = next(line for line in lines if line.startswith("info_success")).split()
    return int(words[words.index(name) + 1])


def wait_until(store: Store, condition: Callable[[], bool]) -> None:
    def check_slowly() -> bool:
        time.sleep(0.5)
        return condition()

    store.servers[0].wait_until(check_slowly)


def scan(store: Store, _: int) -> Figures:
    cursor: object = 0
    key_count = 0
    with store.client() as client:
        begun_at = time.monotonic()
        for _page in range(SCAN_PAGE_COUNT):
            match client.call("SCAN", cursor, "COUNT", SCAN_COUNT):
                case [str(cursor), list(keys)]:
                    key_count += len(keys)
                case reply:
                    raise BenchError(f"SCAN replied {reply!r:.80}")
    return {"page_ms": (time.monotonic() - begun_at) * 1000 / SCAN_PAGE_COUNT, "page_keys": key_count / SCAN_PAGE_COUNT}


def count_keys(store: Store, count: int) -> Figures:
    with store.client() as client:
        for _ in range(5):
            client.call("INFO", "keyspace")
            if int(str(client.call("DBSIZE"))) < count:
                raise BenchError("keys are missing")
    return {}


def expire(store: Store, count: int) -> Figures:
    """Has the expired keys deleted, as happens when somebody wants their events."""
    tombstone_count = figure(store, "tombstones")
    with store.client() as client:
        client.call("CONFIG", "SET", "notify-keyspace-events", "Ex")
        wait_until(store, lambda: figure(store, "tombstones") >= tombstone_count + count // EXPIRING_PART)
        client.call("CONFIG", "SET", "notify-keyspace-events", "")
    return {}


def compare(store: Store, _: int) -> Figures:
    kvclient(store, "cluster", "verify")
    return {}


def back_up(store: Store, _: int) -> Figures:
    command = [str(store.programs / "kvclient"), "-s", addresses(store.ports[:1]), "backup", "--to", "-"]
    with suppress(subprocess.TimeoutExpired):
        subprocess.run(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, env=environment({}), timeout=BACKUP_SECONDS, check=True)
    return {}


def copy(store: Store, _: int) -> Figures:
    """Adds a server, and takes one of the slot's members off the ring. Syncs are 2 ms slower."""
    copied_len = figure(store, "live_bytes")
    store.delay_syncs(2)
    flags = ["--dir", store.folder / "joined", "--log-level", "warn", "--bootstrap", store.ecs_address, "--stay", "--port", 0]
    port = listening_port(store.launch([store.programs / "kvserver", *flags]))
    kvclient(store, "cluster", "leave", addresses(store.ports[-1:]))
    wait_until(store, lambda: figure(store, "live_bytes", port) > copied_len // 10)
    first_len = figure(store, "live_bytes", port)
    begun_at = time.monotonic()
    wait_until(store, lambda: figure(store, "live_bytes", port) >= copied_len * 9 // 10)
    rate = (figure(store, "live_bytes", port) - first_len) / (time.monotonic() - begun_at)
    store.wait_until_settled()
    store.delay_syncs(0)
    return {"copy_mb_a_second": rate / 1e6}


def evict(store: Store, _: int) -> Figures:
    """Lowers the limit by a fiftieth."""
    live_len = figure(store, "live_bytes")
    tombstone_count = figure(store, "tombstones")
    key_count = figure(store, "keys")
    kvclient(store, "cache", "--policy", "allkeys-lru", "--maxmemory", live_len * 49 // 50)
    wait_until(store, lambda: figure(store, "keys") < key_count * 99 // 100)
    kvclient(store, "cache", "--policy", "noeviction", "--maxmemory", 0)
    return {"evicted_keys": figure(store, "tombstones") - tombstone_count}


def flush(store: Store, _: int) -> Figures:
    """Flushes the database, and waits until merges have freed most of the disk."""
    disk_len = figure(store, "disk_bytes")
    with store.client() as client:
        expect(client.call("FLUSHDB"), "OK")
    wait_until(store, lambda: figure(store, "disk_bytes") < max(disk_len // 2, 200 << 20))
    return {}


def measure(job: Job, count: int, value_len: int, turn: Turn) -> Figures:
    store = turn.store
    store.once("fill", partial(fill, store, count, value_len))
    has_ended = threading.Event()
    with ThreadPoolExecutor(1) as threads:
        bystander = threads.submit(longest_wait, store, has_ended)
        try:
            begun_at = time.monotonic()
            figures = job(store, count)
            seconds = time.monotonic() - begun_at
            time.sleep(AFTERMATH_SECONDS)
        finally:
            has_ended.set()
    if store.ecs and "deposed" in store.ecs.output():
        raise BenchError("a primary was replaced")
    return {"value": bystander.result() * 1000, "seconds": seconds, **figures}


def rows(settings: Settings) -> list[Row]:
    jobs: list[tuple[str, str, Job]] = [
        ("idle", "nothing", lambda _store, _count: {}),
        ("scan", f"`SCAN` with `COUNT {SCAN_COUNT}`", scan),
        ("count", "`DBSIZE` and `INFO` beside expired keys", count_keys),
        ("expiry", "their removal", expire),
        ("compare", "`cluster verify`", compare),
        ("backup", "`backup --to`", back_up),
        ("eviction", "eviction", evict),
        ("copy", "a copy to a new server", copy),
        ("flush", "`FLUSHDB`, and the merges after it", flush),
    ]
    count = settings.scaled(KEY_COUNT)

    def row(name: str, title: str, job: Job, value_len: int) -> Row:
        ours = replace(PINNED, purpose=f"large slot of {value_len}-byte values")
        return Row(f"slot-{name}", title, "ms", partial(measure, job, count, value_len), ours, {}, has_one_round=True, is_new=True)

    larger_copy = row(f"copy-{LARGER_VALUE_LEN}", f"a copy of values of {LARGER_VALUE_LEN} bytes", copy, LARGER_VALUE_LEN)
    return [*(row(name, title, job, VALUE_LEN) for name, title, job in jobs), larger_copy]
