"""A case: the requests of one operation, on one kind of data of one size.

A command is written as in a shell, with the `$names` of inputs.py.
"""

import hashlib
import shlex
from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import cache
from random import Random
from string import Template

from resp import Command
from wide.checks import Expected
from wide.inputs import Data, Inputs
from wide.kinds import DATABASE, KEYS, NOTHING, Kind, Size

# Database 0 has the data of most cases.
FEW_KEYS_DATABASE = 1
MANY_KEYS_DATABASE = 2
FLUSHED_DATABASE = 3
MOVED_DATABASE = 4
DATABASE_COUNT = 5


@dataclass(frozen=True)
class Step:
    """Commands that are sent together, and the reply to each."""

    commands: tuple[str, ...]
    replies: tuple[Expected, ...]
    is_write: bool


@dataclass(frozen=True)
class Case:
    name: str
    # Each step waits for the replies to the one before it.
    steps: tuple[Step, ...]
    # Not measured: commands before and after each operation, and scripts that each server loads.
    before: tuple[str, ...] = ()
    after: tuple[str, ...] = ()
    scripts: tuple[str, ...] = ()
    # What Valkey gets instead of commands that it lacks.
    peer_steps: tuple[Step, ...] = ()
    # Another connection sends this, and must hear `$value` in each operation.
    subscription: str = ""
    # Each operation connects and logs in.
    connects: bool = False
    # The operation empties its database, so a turn has only one.
    flushes: bool = False
    kind: Kind = NOTHING
    size: Size = NOTHING.sizes[0]

    def database(self) -> int:
        if self.kind is not DATABASE:
            return 0
        if self.flushes:
            return FLUSHED_DATABASE
        return MANY_KEYS_DATABASE if self.size.is_large else FEW_KEYS_DATABASE


def case(name: str, *steps: Step, before: str = "", after: str = "", scripts: tuple[str, ...] = (), peer: Step | None = None) -> Case:
    """`before` and `after` have a command in each line."""
    return Case(name, steps, tuple(before.splitlines()), tuple(after.splitlines()), scripts, (peer,) if peer else ())


def read(command: str, reply: Expected) -> Step:
    return Step((command,), (reply,), is_write=False)


def write(command: str, reply: Expected) -> Step:
    return Step((command,), (reply,), is_write=True)


def pipeline(*steps: Step) -> Step:
    commands = tuple(command for step in steps for command in step.commands)
    replies = tuple(reply for step in steps for reply in step.replies)
    return Step(commands, replies, any(step.is_write for step in steps))


def transaction(*steps: Step) -> Step:
    inner = pipeline(*steps)
    replies = ("OK", *["QUEUED"] * len(inner.commands), inner.replies)
    return Step(("MULTI", *inner.commands, "EXEC"), replies, inner.is_write)


def sha(script: str) -> str:
    return hashlib.sha1(script.encode()).hexdigest()


def repeated(words: str, count: int) -> str:
    """Repeats words, with 0, 1, 2 and so on for `#`."""
    return " ".join(words.replace("#", str(index)) for index in range(count))


def on(kind: Kind, *entries: Step | Case, sizes: tuple[Size, ...] = ()) -> list[Case]:
    """Returns each entry at each size. A bare step is named after its command."""
    cases = []
    for entry in entries:
        unsized = case(entry.commands[0].split()[0].lower(), entry) if isinstance(entry, Step) else entry
        for size in sizes or kind.sizes:
            name = f"{unsized.name}-{size.label}" if size.label else unsized.name
            cases.append(replace(unsized, name=name, kind=kind, size=size))
    return cases


@cache
def templates(command: str) -> list[Template]:
    return [Template(word) for word in shlex.split(command)]


class Operation:
    """A case with its inputs drawn. The data that it shares with other operations is stored."""

    def __init__(self, case: Case, data: Data, random: Random, *, is_peer: bool = False) -> None:
        self.inputs = Inputs(data, case.name, case.kind, case.size, random, is_peer=is_peer)
        if case.flushes:
            self.inputs.preparation += self.inputs.fill("")
        elif case.kind in (KEYS, DATABASE):
            self.inputs.lasting_key("keys", self.inputs.fill)
        self.steps = case.peer_steps if is_peer and case.peer_steps else case.steps
        self.requests = [self.commands(step.commands) for step in self.steps]
        before = self.commands(case.before)
        self.before = self.inputs.preparation + before
        self.after = self.commands(case.after) + [("DEL", key) for key in self.inputs.own_keys]

    def commands(self, lines: Iterable[str]) -> list[Command]:
        return [tuple(word.substitute(self.inputs) for word in templates(line)) for line in lines]
