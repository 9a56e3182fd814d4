"""Continues a run that was interrupted, or in which some rows have failed."""

from dataclasses import replace
from itertools import groupby

from results import Results
from row import Row
from settings import BenchError


def joined(earlier: Results, now: Results) -> Results:
    """Returns the earlier results, to which the run `now` may add. The page describes all rows as one run."""
    if now.commit == "unknown" or now.commit.endswith("-modified"):
        raise BenchError("cannot resume: only a commit shows that the programs are the same, so commit them, or give --commit")
    # A run knows the versions of only those peers that its rows need.
    versions = earlier.versions | now.versions
    earlier = replace(earlier, versions=now.versions | earlier.versions)
    now = replace(now, versions=versions)
    for name in ("commit", "machine", "versions", "settings"):
        if getattr(earlier, name) != getattr(now, name):
            raise BenchError(f"cannot resume: the results have the {name} {getattr(earlier, name)}, and this run has {getattr(now, name)}")
    return replace(earlier, other_load=max(earlier.other_load, now.other_load))


def rows_left(rows: list[Row], results: Results) -> list[Row]:
    """Returns the rows that are missing or have failed, and their neighbours on the same store, whose data they may need."""
    left: list[Row] = []
    for _, neighbours in groupby(rows, key=lambda row: row.ours):
        sharing = list(neighbours)
        if any(row.name not in results.rows or results.rows[row.name].errors for row in sharing):
            left += sharing
    return left
