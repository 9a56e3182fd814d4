"""A row: one measurement, and the stores on which it is made."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

from results import Figures
from settings import Settings
from stores import Spec, Store

PER_SECOND = "a second"


@dataclass(frozen=True)
class Turn:
    """One side's part of one round."""

    row_name: str
    side: str
    store: Store
    settings: Settings
    # Today's programs. Their clients measure all sides.
    programs: Path
    # The folder that keeps callgrind's files.
    profiles: Path | None


@dataclass(frozen=True)
class Row:
    name: str
    title: str
    unit: str
    measure: Callable[[Turn], Figures]
    ours: Spec
    peers: Mapping[str, Spec]
    # For rows that repeat by themselves, or take long.
    has_one_round: bool = False
    # Older releases lack what the row measures, so --before does not apply.
    is_new: bool = False
    # A longer turn would measure something else, or take too long.
    has_fixed_turns: bool = False
    # Its further figures are cases, and each is compared with the other sides'.
    has_cases: bool = False

    def has_timed_turns(self) -> bool:
        """Returns whether it is a rate that longer turns make steadier."""
        return self.unit == PER_SECOND and not self.has_one_round and not self.has_fixed_turns
