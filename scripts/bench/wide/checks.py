"""What a reply must be. An error reply never gets here, because the client raises it."""

from collections.abc import Callable, Sequence
from string import Template

from resp import Reply
from wide.inputs import Inputs

Check = Callable[[Reply, Inputs], bool]
# A text may have the `$names` of inputs.py.
Expected = str | int | None | Check | Sequence["Expected"]


def matches(reply: Reply, expected: Expected, inputs: Inputs) -> bool:
    if callable(expected):
        return expected(reply, inputs)
    if isinstance(expected, str):
        return reply == Template(expected).substitute(inputs)
    if isinstance(expected, Sequence):
        if not isinstance(reply, list) or len(reply) != len(expected):
            return False
        return all(matches(part, expected_part, inputs) for part, expected_part in zip(reply, expected, strict=True))
    return reply == expected


def at_least(least: int) -> Check:
    return lambda reply, _: isinstance(reply, int) and reply >= least


def size_times(factor: float, tolerance: float = 0) -> Check:
    """A number that is the case's size times `factor`, give or take the share `tolerance` of that."""
    return lambda reply, inputs: isinstance(reply, int) and abs(reply - factor * inputs.size) <= tolerance * factor * inputs.size


def number(template: str) -> Check:
    return lambda reply, inputs: reply == int(Template(template).substitute(inputs))


def text(length: Expected) -> Check:
    return lambda reply, inputs: isinstance(reply, str) and matches(len(reply), length, inputs)


def containing(part: str) -> Check:
    return lambda reply, _: isinstance(reply, str) and part in reply


def items(count: Expected, each: Check | None = None) -> Check:
    """An array. Without `each`, its items must not be nil."""

    def check(reply: Reply, inputs: Inputs) -> bool:
        if not isinstance(reply, list) or not matches(len(reply), count, inputs):
            return False
        return all(each(item, inputs) for item in reply) if each else None not in reply

    return check


def one_of(*choices: Expected) -> Check:
    return lambda reply, inputs: any(matches(reply, choice, inputs) for choice in choices)


SIZE = size_times(1)
POSITIVE = at_least(1)
NUMBER = at_least(0)
FLAG = one_of(0, 1)
TEXT = text(POSITIVE)
SOME_ITEMS = items(POSITIVE)
ARRAY = items(NUMBER)
ALL_ITEMS = items(SIZE)
