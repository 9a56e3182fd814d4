"""Measures rows. All sides of a row run at the same time, and take their turns in random order.

* A store's merges slow down whoever is next. That is why the order is random, and why a pause
  precedes each turn. A merge that ends in the pause is not counted.
* A turn of a rate lasts 3 s, after a warm-up of up to a third of that. Imports and backups run
  once, without a warm-up.
* A rate is measured anew with turns of 6 s if one of Ringcask's rounds is over 10 % from their
  median. That try counts, and the page shows its lowest and its highest round. Still longer turns
  gain nothing, because two runs differ by more. Gets from an empty page cache keep their 3 s,
  because a longer turn would fill the cache. So do the rows `write-*`.
* A ratio is the median of the rounds' ratios, so a disturbance of one round affects both sides.
* Replies are checked, except by redis-benchmark. An error or a wrong reply fails that side of the
  row, and the page refuses such a run.
* A preloaded library (syncs.c) delays the syncs of every store alike. It also counts them and their
  bytes. A row prints both for the busiest server, and the processor time of all servers without the
  ECS.
"""

import random
import subprocess
import time
from dataclasses import dataclass, field, replace
from pathlib import Path

from results import BEFORE, OURS, RowResult
from row import Row, Turn
from settings import BenchError, Settings
from stores import Spec, Store

# A store's merges and write-backs slow down whoever is next.
PAUSE_SECONDS = 0.15
FAILURES = (BenchError, OSError, subprocess.SubprocessError)


@dataclass
class Runner:
    settings: Settings
    programs: Path
    # The programs of older releases, by name.
    older: dict[str, Path]
    scratch: Path
    profiles: Path | None
    running: dict[Spec, Store] = field(default_factory=dict)

    def measure(self, row: Row) -> RowResult:
        """Measures a row. A rate that is not steady is measured anew with turns of twice the length."""
        begun_at = time.monotonic()
        settings = self.settings
        result = self.measure_rounds(row, settings)
        if row.has_timed_turns():
            if not result.errors and not result.is_steady():
                settings = replace(settings, seconds=2 * settings.seconds)
                result = self.measure_rounds(row, settings)
            result.turn_seconds = settings.seconds
        result.seconds = round(time.monotonic() - begun_at, 1)
        return result

    def measure_rounds(self, row: Row, settings: Settings) -> RowResult:
        """A side that fails is left out from then on, and the result has its error."""
        older = {BEFORE + name: replace(row.ours, programs=folder) for name, folder in self.older.items() if not row.is_new}
        specs = {OURS: row.ours, **older, **row.peers}
        self.stop_all_but(set(specs.values()))
        result = RowResult(row.title, row.unit, {side: [] for side in specs}, has_cases=row.has_cases)
        for _ in range(1 if row.has_one_round else settings.rounds):
            for side in random.sample(list(result.sides), len(result.sides)):
                try:
                    store = self.store(specs[side])
                    time.sleep(PAUSE_SECONDS)
                    figures = row.measure(Turn(row.name, side, store, settings, self.programs, self.profiles))
                    result.sides[side].append({name: float(f"{value:.6g}") for name, value in figures.items()})
                except FAILURES as error:
                    result.errors[side] = str(error)
                    del result.sides[side]
                    self.stop_all_but(set(self.running) - {specs[side]})
        return result

    def store(self, spec: Spec) -> Store:
        if spec not in self.running:
            # It is noted first, so that a store that starts only in part is stopped too.
            self.running[spec] = Store(spec, self.programs, self.scratch)
            self.running[spec].start()
        return self.running[spec]

    def stop_all_but(self, kept: set[Spec]) -> None:
        for spec in set(self.running) - kept:
            self.running[spec].stop()
            del self.running[spec]
