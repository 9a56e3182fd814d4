"""How many documents of 1 KB a second does one server store and return, beside one Kvrocks?

Both sync every write. The client is redis-benchmark, on 100,000 keys. The goal is twice the peer's rate.
"""

from functools import partial

from results import Figures
from row import PER_SECOND, Row, Turn
from settings import Settings
from stores import KVROCKS, RINGCASK
from tools import redis_benchmark, redis_benchmark_rate
from wide.kinds import KB_1, document_text

KEY = "document:__rand_int__"
SET = ("json.set", KEY, "$", document_text(KB_1.amount))
GET = ("json.get", KEY)


def rate(words: tuple[str, ...], turn: Turn) -> Figures:
    turn.store.once("documents", lambda: redis_benchmark(turn.store, max(6400, turn.settings.scaled(300_000)), "-P", 64, *SET))
    return redis_benchmark_rate(turn, *words)


def rows(_: Settings) -> list[Row]:
    commands = [("json-set", "`JSON.SET` of 1 KB", SET), ("json-get", "`JSON.GET` of 1 KB", GET)]
    return [Row(name, title, PER_SECOND, partial(rate, words), RINGCASK, {"kvrocks": KVROCKS}, is_new=True) for name, title, words in commands]
