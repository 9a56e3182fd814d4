"""The kinds of data that cases work on, their sizes, and the commands that store them.

The element with index i has a name of 16 bytes that begins with i, so names rise with scores,
positions and ids. Where an element has a value, that is its name twice.
"""

import json
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import cache

from resp import Command

# Elements in one command of a fill.
CHUNK_COUNT = 1000
GRID_WIDTH = 317
GRID_STEP_DEGREES = 0.001
SMALL_VALUE_LEN = 100

# One XADD for each entry would wait for a sync each time.
ADD_ENTRIES = "for i = 1, #ARGV, 2 do redis.call('XADD', KEYS[1], ARGV[i], 'field', ARGV[i + 1]) end"


@dataclass(frozen=True)
class Size:
    """A number of elements, or a string's length. The label ends the name of a case."""

    label: str
    amount: int
    # Large data is too costly to store anew for each operation.
    is_large: bool = False


TEN = Size("10", 10)
TEN_THOUSAND = Size("10k", 10_000, is_large=True)
HUNDRED_THOUSAND = Size("100k", 100_000, is_large=True)
COUNTS = (TEN, HUNDRED_THOUSAND)

BYTES_100 = Size("100b", SMALL_VALUE_LEN)
KB_1 = Size("1kb", 1000)
KB_10 = Size("10kb", 10_000, is_large=True)
KB_100 = Size("100kb", 100_000, is_large=True)
MB_1 = Size("1mb", 1_000_000, is_large=True)
ALL_LENS = (BYTES_100, KB_10, KB_100, MB_1)


@dataclass(frozen=True)
class Element:
    index: int
    name: str

    def value(self) -> str:
        return self.name * 2

    def entry_id(self) -> str:
        return f"{self.index + 1}-1"

    def place(self) -> tuple[str, str]:
        """Returns a longitude and a latitude. Neighbours are about 100 m apart."""
        row, column = divmod(self.index, GRID_WIDTH)
        return f"{10 + column * GRID_STEP_DEGREES:.3f}", f"{50 + row * GRID_STEP_DEGREES:.3f}"


@dataclass(frozen=True)
class Kind:
    name: str
    sizes: tuple[Size, ...]
    # The start of the command that adds elements to a key, and the words of one element.
    start: Callable[[str], Command] = lambda _: ()
    words: Callable[[Element], Command] = lambda element: (element.name,)
    # The commands that end the fill of a key with so many elements.
    finish: Callable[[str, int], list[Command]] = lambda *_: []

    def add(self, key: str, elements: Sequence[Element]) -> Command:
        return (*self.start(key), *(word for element in elements for word in self.words(element)))

    def fill(self, key: str, elements: Sequence[Element]) -> Iterator[Command]:
        for first in range(0, len(elements), CHUNK_COUNT):
            yield self.add(key, elements[first : first + CHUNK_COUNT])
        yield from self.finish(key, len(elements))


def deliver_half(key: str, count: int) -> list[Command]:
    """Makes the first half of a stream's entries pending."""
    return [("XGROUP", "CREATE", key, "group", 0), ("XREADGROUP", "GROUP", "group", "reader", "COUNT", count // 2, "STREAMS", key, ">")]


def key_and_value(element: Element) -> Command:
    return element.name, element.value().ljust(SMALL_VALUE_LEN, ".")


@cache
def document_text(length: int) -> str:
    """Returns compact JSON of this length. Most of it is an array of small objects."""
    items = [{"id": index, "title": f"item {index:06} of the list", "price": index + 0.5} for index in range(length // 80)]
    document = {"name": "", "count": 2, "flag": True, "list": [1, 2, 3], "items": items}
    document["name"] = "n" * (length - len(json.dumps(document, separators=(",", ":"))))
    return json.dumps(document, separators=(",", ":"))


# For cases that find no data.
NOTHING = Kind("nothing", (Size("", 0),))
STRING = Kind("string", (BYTES_100, MB_1))
# An operation edits a copy of its own, also of the longer one.
DOCUMENT = Kind("document", (KB_1, Size(KB_100.label, KB_100.amount)))
HASH = Kind("hash", COUNTS, lambda key: ("HSET", key), lambda element: (element.name, element.value()))
LIST = Kind("list", COUNTS, lambda key: ("RPUSH", key))
SET = Kind("set", COUNTS, lambda key: ("SADD", key))
SORTED_SET = Kind("zset", COUNTS, lambda key: ("ZADD", key), lambda element: (element.index, element.name))
# Ranges by name are defined only for equal scores.
NAMES = Kind("names", COUNTS, lambda key: ("ZADD", key), lambda element: (0, element.name))
PLACES = Kind("places", COUNTS, lambda key: ("GEOADD", key), lambda element: (*element.place(), element.name))
HYPERLOGLOG = Kind("hyperloglog", COUNTS, lambda key: ("PFADD", key))
STREAM = Kind("stream", COUNTS, lambda key: ("EVAL", ADD_ENTRIES, 1, key), lambda element: (element.entry_id(), element.value()), deliver_half)
# Each element is a key with a value of 100 bytes.
KEYS = Kind("keys", (TEN_THOUSAND,), lambda _: ("MSET",), key_and_value)
# The same, in a database that has nothing else.
DATABASE = Kind("database", COUNTS, lambda _: ("MSET",), key_and_value)
