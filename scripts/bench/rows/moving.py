"""How fast does data get into three servers and out of them? Each store uses its own tools."""

import json
import shutil
import time
from dataclasses import replace
from functools import partial
from itertools import cycle
from pathlib import Path
from statistics import mean

from load import Load
from processes import client, output_of
from resp import WAIT_FOR_DISKS, Command, encode, expect, try_call
from results import Figures
from row import PER_SECOND, Row, Turn
from settings import BenchError, Settings
from stores import CLUSTER, VALKEY, Store, addresses, peer_program, temporary
from workloads import SET

KEY_COUNT = 100_000
WORDS = ["alpha", "bravo", "charlie", "delta", "echo"]
CONTENTS: list[dict[str, object]] = [
    {"value": "0" * 100},
    {"hash": [[word[0], word] for word in WORDS]},
    {"list": WORDS},
    {"set": WORDS},
    {"zset": [[word, score] for score, word in enumerate(WORDS)]},
]
# The same for Valkey, without the keys.
COMMANDS: list[Command] = [
    ("SET", "0" * 100),
    ("HSET", *(part for word in WORDS for part in (word[0], word))),
    ("RPUSH", *WORDS),
    ("SADD", *WORDS),
    ("ZADD", *(part for pair in enumerate(WORDS) for part in pair)),
]


def rate_since(begun_at: float, store: Store, count: int) -> Figures:
    """Ends a measurement, after which the store must have `count` keys."""
    seconds = time.monotonic() - begun_at
    expect(try_call(store.ports[0], "DBSIZE"), count)
    return {"value": count / seconds}


def valkey_import_rate(store: Store, count: int) -> Figures:
    """Sends all keys as one pipeline, as `valkey-cli --pipe` does."""
    commands = [(name, f"key:{index}", *rest) for index, (name, *rest) in zip(range(count), cycle(COMMANDS))]
    requests = encode([*commands, *WAIT_FOR_DISKS])
    with store.client() as connection:
        begun_at = time.monotonic()
        connection.socket.sendall(requests)
        for _ in commands:
            connection.input.readline()
        expect([connection.read(), connection.read()], [2, [1, 2]])
        return rate_since(begun_at, store, count)


def valkey_backup_rate(store: Store, count: int) -> Figures:
    begun_at = time.monotonic()
    output_of(Path(peer_program("valkey")).with_name("valkey-cli"), "-h", "127.0.0.1", "-p", store.ports[0], "--rdb", store.folder / "backup")
    return rate_since(begun_at, store, count)


def valkey_restore_rate(store: Store, count: int, backup: Path) -> Figures:
    """Restarts the primary from a dump, and waits until the replicas have copied it to their disks."""
    primary = store.servers[0]
    primary.stop()
    shutil.copy(backup, store.folder / "0/dump.rdb")
    # With its log switched on, Valkey would not read the dump.
    primary.command += ["--appendonly", "no"]
    begun_at = time.monotonic()
    primary.start()
    primary.wait_until(lambda: try_call(store.ports[0], "DBSIZE"))
    with store.client() as connection:
        connection.call("CONFIG", "SET", "appendonly", "yes")
        primary.wait_until(lambda: str(connection.call("INFO", "replication")).count("state=online") == 2)
        connection.write("SET", "key:0", 1)
    return rate_since(begun_at, store, count)


def kvclient_rate(store: Store, count: int, *words: object) -> Figures:
    """Runs the store's own kvclient."""
    begun_at = time.monotonic()
    output_of(store.programs / "kvclient", "-s", addresses(store.ports[:1]), *words)
    return rate_since(begun_at, store, count)


def import_rate(count: int, turn: Turn) -> Figures:
    def import_keys() -> Figures:
        if turn.store.spec.kind == "valkey":
            return valkey_import_rate(turn.store, count)
        file = turn.store.folder / "keys.jsonl"
        file.write_text("".join(json.dumps({"key": f"key:{index}"} | CONTENTS[index % len(CONTENTS)]) + "\n" for index in range(count)))
        return kvclient_rate(turn.store, count, "import", file)

    return turn.store.once("import", import_keys)


def backup_rate(count: int, turn: Turn) -> Figures:
    import_rate(count, turn)
    if turn.store.spec.kind == "valkey":
        return turn.store.once("backup", partial(valkey_backup_rate, turn.store, count))
    return turn.store.once("backup", lambda: kvclient_rate(turn.store, count, "backup", "--to", turn.store.folder / "backup"))


def restore_rate(count: int, turn: Turn) -> Figures:
    backup_rate(count, turn)
    with temporary(turn.store) as empty:
        if empty.spec.kind == "valkey":
            return valkey_restore_rate(empty, count, turn.store.folder / "backup")
        return kvclient_rate(empty, count, "restore", "--cluster", turn.store.folder / "backup")


def rate_beside_backup(count: int, turn: Turn) -> Figures:
    """Returns the share of their rate that clients keep while a backup runs."""
    import_rate(count, turn)
    store = turn.store
    backup = [store.programs / "kvclient", "-s", addresses(store.ports[:1]), "backup", "--to", store.folder / "beside"]

    with Load(store, SET, ports=store.ports, connection_count=50) as load:

        def rate() -> float:
            outcome = load.run(seconds=turn.settings.seconds)
            return len(outcome.latencies) / outcome.seconds

        load.run(seconds=turn.settings.warm_up_seconds())
        alone = rate()
        begun_at = time.monotonic()
        with client(backup) as process:
            beside = [rate()]
            while process.poll() is None:
                beside.append(rate())
            if process.returncode != 0:
                raise BenchError("the backup has failed")
            seconds = time.monotonic() - begun_at
    # The backup has ended during the last turn.
    return {"value": mean(beside[:-1] or beside) / alone, "backup_keys": count / seconds}


def rows_of(count: int, suffix: str) -> list[Row]:
    commands = [
        ("import", "`import` of JSON Lines", import_rate),
        ("backup", "`backup --to`", backup_rate),
        ("restore", "`restore --cluster`", restore_rate),
    ]
    ours = replace(CLUSTER, purpose=f"moving{suffix}")
    peers = {"valkey": replace(VALKEY, purpose=ours.purpose)}
    return [Row(f"move-{name}{suffix}", title, PER_SECOND, partial(measure, count), ours, peers, has_one_round=True) for name, title, measure in commands]


def rows(settings: Settings) -> list[Row]:
    count = settings.scaled(KEY_COUNT)
    many = rows_of(10 * count, "-1m")
    # It adds keys, so it comes last.
    beside = Row("move-beside-1m", "`SET` during `backup --to`", "of their rate", partial(rate_beside_backup, 10 * count), many[0].ours, {}, has_one_round=True)
    return [*rows_of(count, ""), *many, beside]
