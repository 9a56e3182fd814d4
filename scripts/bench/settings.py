"""The settings of a run, and the error that ends a measurement."""

from dataclasses import dataclass
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]


class BenchError(Exception):
    """A program is missing or has failed, or a reply is wrong."""


@dataclass(frozen=True)
class Settings:
    """How long and how much is measured. The results keep a copy."""

    rounds: int = 3
    # The length of one side's turn in a round.
    seconds: float = 3
    # Divides the numbers of keys, elements and operations.
    divisor: int = 1
    # Values of 1,000 bytes in the rows `data-*`.
    data_keys: int = 1_000_000
    # Values of 100 bytes in the rows `history-*`.
    history_keys: int = 1_000_000
    # Replaces the delay of syncs in the rows of rates.
    sync_delay_ms: float | None = None
    # The wide table draws its inputs from this. The command line takes a new one for each run.
    seed: int = 0
    # Patterns of the wide table's cases. Without any, all are measured.
    cases: tuple[str, ...] = ()

    def warm_up_seconds(self) -> float:
        """Returns how long a side works before its turn is measured."""
        return self.seconds / 3

    def scaled(self, count: int) -> int:
        return max(1, count // self.divisor)
