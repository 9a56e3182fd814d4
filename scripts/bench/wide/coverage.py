"""Compares the cases with the product's table of commands, so that no command is missed."""

from collections.abc import Iterable
from fnmatch import fnmatchcase
from functools import cache
from random import Random

from resp import Client, Reply
from settings import BenchError, Settings
from wide.case import Operation
from wide.cases import COMMAND_FAMILIES
from wide.inputs import Data

# Where the reply of `COMMAND` has a command's subcommands.
SUBCOMMANDS_INDEX = 9

# Why commands have no case. A `*` stands for any name.
REASONS = {
    "It prints a fixed text for people.": ("* HELP",),
    "Valkey has nothing like it.": ("ABORTONERROR", "DIGEST", "APP *", "CACHE *"),
    "The Valkey beside it is no Redis Cluster.": ("ASKING", "CLUSTER *", "READONLY", "READWRITE"),
    "The Valkey beside it has no indexes. The rows search-* measure them.": ("FT.*",),
    "The Valkey beside it is no Sentinel.": ("SENTINEL *",),
    "It does to each database what FLUSHDB does, and would remove the data of the other cases.": ("FLUSHALL",),
    "It needs an eviction policy by frequency, which no form has.": ("OBJECT FREQ",),
    "An operator sends it, to end what another client does.": ("CLIENT KILL", "CLIENT UNBLOCK", "FUNCTION KILL", "SCRIPT KILL"),
    "An operator sends it, to change or watch a server.": ("BGREWRITEAOF", "CONFIG SET", "CONFIG RESETSTAT", "LATENCY RESET", "MONITOR", "SLOWLOG RESET"),
    "An operator sends it, to see or move all users or libraries.": ("ACL GETUSER", "ACL LIST", "ACL USERS", "FUNCTION DUMP", "FUNCTION RESTORE"),
}


def command_names(table: Reply) -> list[str]:
    """Returns the names in a reply of `COMMAND`, such as `GET` and `XINFO STREAM`."""
    assert isinstance(table, list)
    names = []
    for entry in table:
        assert isinstance(entry, list)
        names += command_names(entry[SUBCOMMANDS_INDEX]) or [str(entry[0]).upper().replace("|", " ")]
    return names


@cache
def timed_names() -> frozenset[str]:
    """Returns the first word and the first two words of each command that a case times."""
    # It stores nothing, and draws few elements.
    data = Data(Settings(divisor=1_000_000), lambda _: "", "")
    names = set()
    for cases in COMMAND_FAMILIES.values():
        for case in cases:
            for commands in Operation(case, data, Random(0)).requests:
                names |= {" ".join(map(str, command[:length])) for command in commands for length in (1, 2)}
    return frozenset(names)


def has_reason(name: str) -> bool:
    return any(fnmatchcase(name, pattern) for patterns in REASONS.values() for pattern in patterns)


def check(names: Iterable[str]) -> None:
    missed = [name for name in names if name not in timed_names() and not has_reason(name)]
    if missed:
        raise BenchError(f"these commands need a case in wide/cases, or a reason in wide/coverage.py: {', '.join(missed)}")


def check_server(client: Client) -> None:
    check(command_names(client.call("COMMAND")))
