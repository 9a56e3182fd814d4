"""The results of a run as data, and their JSON file."""

import json
import re
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from statistics import median
from typing import Self

from settings import Settings

# What one side did in one round. `value` is the figure that the row is about.
Figures = dict[str, float]

OURS = "ringcask"
# The sides of older releases are named by this and their folder.
BEFORE = "before "
# With more busy processors than this, rates say more about other programs than about the stores.
OTHER_LOAD_MAX = 0.3
# The rounds of a steady rate differ from their median by this share at most.
DEVIATION_MAX = 0.1


@dataclass
class RowResult:
    title: str
    unit: str
    # The rounds of each side, in the same order for all.
    sides: dict[str, list[Figures]] = field(default_factory=dict)
    errors: dict[str, str] = field(default_factory=dict)
    seconds: float = 0
    # The length of its turns, if it is a rate whose turns may get longer.
    turn_seconds: float | None = None
    # Its further figures are cases, and `value` is their geometric mean.
    has_cases: bool = False
    # Describes the row's run, if that is not the file's run.
    other_run: str = ""

    def case_names(self) -> list[str]:
        if not self.has_cases or OURS not in self.sides:
            return []
        return [figure for figure in self.sides[OURS][0] if figure != "value"]

    def values(self, side: str = OURS, figure: str = "value") -> list[float]:
        return [figures[figure] for figures in self.sides[side]]

    def median(self, side: str = OURS, figure: str = "value") -> float:
        return median(self.values(side, figure))

    def is_steady(self) -> bool:
        """Returns whether all of Ringcask's rounds are near their median."""
        return all(abs(value - self.median()) <= DEVIATION_MAX * self.median() for value in self.values())

    def ratios(self, side: str, figure: str = "value", of: str = OURS) -> list[float]:
        """Returns the figure of `of` divided by the side's for each round, because a disturbance affects both."""
        pairs = zip(self.values(of, figure), self.values(side, figure), strict=True)
        return [ours / theirs if theirs else float("inf") for ours, theirs in pairs]

    def ratio(self, side: str, figure: str = "value", of: str = OURS) -> float:
        return median(self.ratios(side, figure, of))


@dataclass
class Results:
    commit: str
    date: str
    machine: str
    # The processors that other programs kept busy just before the run.
    other_load: float
    versions: dict[str, str]
    settings: Settings
    rows: dict[str, RowResult] = field(default_factory=dict)

    def was_disturbed(self) -> bool:
        return self.other_load > OTHER_LOAD_MAX

    def save(self, path: Path) -> None:
        text = json.dumps(asdict(self), indent=1, ensure_ascii=False)
        # A round gets one line.
        text = re.sub(r'\{\s+("value":[^{}]*?)\s+\}', lambda found: "{" + " ".join(found[1].split()) + "}", text)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text + "\n")

    @classmethod
    def load(cls, path: Path) -> Self:
        data = json.loads(path.read_text())
        rows = {name: RowResult(**row) for name, row in data["rows"].items()}
        settings = Settings(**data["settings"])
        return cls(**data | {"settings": replace(settings, cases=tuple(settings.cases)), "rows": rows})
