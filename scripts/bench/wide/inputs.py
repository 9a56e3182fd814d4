"""Draws the inputs of an operation, and stores the data that it needs.

A `$name` in a case is the attribute of `Inputs` with that name. Within one operation it has one
value, except for `$any`. Everything but `$clock` and the deadlines follows from the run's seed.
"""

import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from random import Random

from resp import Command, Reply
from settings import Settings
from wide.kinds import DATABASE, DOCUMENT, KEYS, SMALL_VALUE_LEN, STRING, Element, Kind, Size, document_text

# With a large --divisor, the cases still need some elements to use up.
LARGE_COUNT_MIN = 200
ELEMENT_VALUE_LEN = 32
RANGE_COUNT = 5
# Longer than any run.
TTL_SECONDS_MIN = 100_000


def random_text(random: Random, length: int) -> str:
    return random.randbytes(length // 2 + 1).hex()[:length]


@dataclass
class Data:
    """What one store holds for its cases."""

    settings: Settings
    # Sends commands that are not measured, and returns the last reply.
    send: Callable[[Iterable[Command]], Reply]
    password: str
    stored_keys: set[str] = field(default_factory=set)
    texts: dict[tuple[str, str], str] = field(default_factory=dict)
    # By key, how many of a stream's entries have been handed out.
    used_counts: Counter[str] = field(default_factory=Counter)

    def remembered(self, purpose: str, name: str, make: Callable[[], str]) -> str:
        if (purpose, name) not in self.texts:
            self.texts[purpose, name] = make()
        return self.texts[purpose, name]

    def drawn(self, name: str, length: int) -> str:
        """Returns a random text that depends only on the seed and the name."""
        return self.remembered("drawn", name, lambda: random_text(Random(f"{self.settings.seed} {name}"), length))


class Inputs(Mapping[str, object]):
    def __init__(self, data: Data, case_name: str, kind: Kind, size: Size, random: Random, *, is_peer: bool) -> None:
        self.data = data
        self.is_peer = is_peer
        self.case_name = case_name
        self.kind = kind
        self.is_large = size.is_large
        self.size = size.amount
        if size.is_large and kind is not STRING:
            # An even number, so that half of it is whole.
            self.size = max(LARGE_COUNT_MIN, data.settings.scaled(size.amount) // 2 * 2)
        self.random = random
        self.data_name = f"{kind.name}-{size.label}"
        # The commands that must precede the operation, and the keys to remove after it.
        self.preparation: list[Command] = []
        self.own_keys: list[str] = []

    def __getitem__(self, name: str) -> object:
        return getattr(self, name)

    def __iter__(self) -> Iterator[str]:
        return iter(vars(self))

    def __len__(self) -> int:
        return len(vars(self))

    def element_at(self, index: int) -> Element:
        return Element(index, f"{index:06}-{self.data.drawn(self.data_name, 9)}")

    def fill(self, key: str, first_index: int = 0) -> Iterable[Command]:
        if self.kind is DOCUMENT and not self.is_peer:
            return [("JSON.SET", key, "$", self.stored)]
        if self.kind in (STRING, DOCUMENT):
            return [("SET", key, self.stored)]
        return self.kind.fill(key, [self.element_at(first_index + offset) for offset in range(self.size)])

    def lasting_key(self, role: str, fill: Callable[[str], Iterable[Command]]) -> str:
        """Returns a key that stays for later operations. Its first use stores it."""
        name = f"{role}:{self.data_name}"
        key = f"{name}:{self.data.drawn(name, 8)}"
        if key not in self.data.stored_keys:
            self.data.send(fill(key))
            self.data.stored_keys.add(key)
        return key

    def new_key(self) -> str:
        self.own_keys.append(f"key:{random_text(self.random, 16)}")
        return self.own_keys[-1]

    @cached_property
    def key(self) -> str:
        """The case's data. Nothing may change it."""
        return self.lasting_key("key", self.fill)

    @cached_property
    def other(self) -> str:
        """Like `key`, and has half of its elements."""
        return self.lasting_key("other", lambda key: self.fill(key, self.size // 2))

    @cached_property
    def own(self) -> str:
        """A copy of `key` for this operation alone."""
        key = self.new_key()
        self.preparation.append(("COPY", self.key, key))
        return key

    @cached_property
    def edited(self) -> str:
        """A copy of `key` for a small change. Operations share a large one, whose size they hardly change."""
        if not self.is_large:
            return self.own
        # An edit may change how a string is stored, and so what the next case costs.
        role = self.case_name if self.kind is STRING else "edited"
        original = self.key
        return self.lasting_key(role, lambda key: [("COPY", original, key)])

    @cached_property
    def new(self) -> str:
        """A key without a value."""
        return self.new_key()

    @cached_property
    def dump(self) -> str:
        """The store's own `DUMP` of `key`."""
        key = self.key
        return self.data.remembered("dump", key, lambda: str(self.data.send([("DUMP", key)])))

    @cached_property
    def index(self) -> int:
        """The position and score of `element`, or an offset in a string."""
        return self.random.randrange(self.size - RANGE_COUNT)

    @property
    def last_index(self) -> int:
        """The end of a range of five that begins at `index`."""
        return self.index + RANGE_COUNT - 1

    @property
    def first_bit(self) -> int:
        """The offset of the first bit of the byte at `index`."""
        return 8 * self.index

    @property
    def element(self) -> str:
        return self.element_at(self.index).name

    @property
    def last_element(self) -> str:
        return self.element_at(self.last_index).name

    @property
    def any(self) -> str:
        """An element that is drawn anew at each use."""
        return self.element_at(self.random.randrange(self.size)).name

    @cached_property
    def absent(self) -> str:
        """A name that no collection has, and that sorts beside `element`."""
        return f"{self.index:06}-{random_text(self.random, 9)}"

    @cached_property
    def added(self) -> str:
        """An element that is added to `edited` before the operation, which may remove it."""
        self.preparation.append(self.kind.add(self.edited, [Element(self.index, self.absent)]))
        return self.absent

    @property
    def stored(self) -> str:
        """The string or the document in `key`, or the value of `element`."""
        if self.kind is DOCUMENT:
            return document_text(self.size)
        if self.kind is STRING:
            return self.data.drawn(self.data_name, self.size)
        return self.element_at(self.index).value()

    @cached_property
    def value(self) -> str:
        """A new value. In a case of strings it has the case's size."""
        if self.kind is STRING:
            return random_text(self.random, self.size)
        return random_text(self.random, SMALL_VALUE_LEN if self.kind in (KEYS, DATABASE) else ELEMENT_VALUE_LEN)

    @property
    def id(self) -> str:
        """The id of `element` in a stream."""
        return self.element_at(self.index).entry_id()

    @cached_property
    def unused_index(self) -> int:
        index = self.data.used_counts[self.edited]
        self.data.used_counts[self.edited] += 1
        return index

    @property
    def pending(self) -> str:
        """The oldest entry of the stream `edited` that no operation has had. It is pending."""
        return self.element_at(self.unused_index).entry_id()

    @property
    def after_pending(self) -> str:
        return self.element_at(self.unused_index + 1).entry_id()

    @property
    def longitude(self) -> str:
        return self.element_at(self.index).place()[0]

    @property
    def latitude(self) -> str:
        return self.element_at(self.index).place()[1]

    @cached_property
    def number(self) -> int:
        return self.random.randrange(1, 1_000_000)

    @property
    def ttl(self) -> int:
        return TTL_SECONDS_MIN + self.number

    @property
    def ttl_ms(self) -> int:
        return self.ttl * 1000

    @cached_property
    def deadline(self) -> int:
        return int(time.time()) + self.ttl

    @property
    def deadline_ms(self) -> int:
        return self.deadline * 1000

    @cached_property
    def clock(self) -> int:
        """The time in µs, which rises from one operation to the next."""
        return time.time_ns() // 1000

    @property
    def password(self) -> str:
        return self.data.password
