"""How fast does data get into three servers and out of them? These are kvclient's commands, so there is no peer."""

import json
import time
from dataclasses import replace
from functools import partial

from processes import output_of
from resp import expect, try_call
from results import Figures
from row import PER_SECOND, Row, Turn
from settings import Settings
from stores import CLUSTER, Store, addresses, temporary

KEY_COUNT = 100_000
WORDS = ["alpha", "bravo", "charlie", "delta", "echo"]
CONTENTS: list[dict[str, object]] = [
    {"value": "0" * 100},
    {"hash": [[word[0], word] for word in WORDS]},
    {"list": WORDS},
    {"set": WORDS},
    {"zset": [[word, score] for score, word in enumerate(WORDS)]},
]


def kvclient_rate(store: Store, count: int, *words: object) -> Figures:
    """Runs the store's own kvclient, after which the store must have `count` keys."""
    begun_at = time.monotonic()
    output_of(store.programs / "kvclient", "-s", addresses(store.ports[:1]), *words)
    seconds = time.monotonic() - begun_at
    expect(try_call(store.ports[0], "DBSIZE"), count)
    return {"value": count / seconds}


def import_rate(count: int, turn: Turn) -> Figures:
    def import_keys() -> Figures:
        file = turn.store.folder / "keys.jsonl"
        file.write_text("".join(json.dumps({"key": f"key:{index}"} | CONTENTS[index % len(CONTENTS)]) + "\n" for index in range(count)))
        return kvclient_rate(turn.store, count, "import", file)

    return turn.store.once("import", import_keys)


def backup_rate(count: int, turn: Turn) -> Figures:
    import_rate(count, turn)
    return turn.store.once("backup", lambda: kvclient_rate(turn.store, count, "backup", "--to", turn.store.folder / "backup"))


def restore_rate(count: int, turn: Turn) -> Figures:
    backup_rate(count, turn)
    with temporary(turn.store) as empty:
        return kvclient_rate(empty, count, "restore", "--cluster", turn.store.folder / "backup")


def rows(settings: Settings) -> list[Row]:
    count = settings.scaled(KEY_COUNT)
    commands = [
        ("import", f"`import` of {count:,} keys as JSON Lines", import_rate),
        ("backup", "`backup --to`", backup_rate),
        ("restore", "`restore --cluster`", restore_rate),
    ]
    ours = replace(CLUSTER, purpose="moving")
    return [Row(f"move-{name}", title, PER_SECOND, partial(measure, count), ours, {}, has_one_round=True) for name, title, measure in commands]
