"""What does each command cost, in each form? A row is one family of cases; the package `wide` has them."""

from dataclasses import replace
from fnmatch import fnmatchcase
from functools import partial
from statistics import geometric_mean

from results import OURS, Figures
from row import Row, Turn
from settings import BenchError, Settings
from wide import coverage
from wide.case import Case
from wide.cases import FAMILIES
from wide.forms import FORMS, Form
from wide.session import Session
from wide.summary import PEER, row_name
from wide.timing import OperationCounts, Timer


def start(form: Form, counts: OperationCounts, turn: Turn) -> Timer:
    if turn.side == OURS:
        with turn.store.client() as client:
            coverage.check_server(client)
    return Timer(Session(turn.store, form, turn.settings), counts)


def measure(form: Form, cases: list[Case], counts: OperationCounts, turn: Turn) -> Figures:
    """A case that fails does not stop the others, so that the error names all that fail."""
    timer = turn.store.once("timer", partial(start, form, counts, turn))
    times = {}
    errors = []
    for case in cases:
        try:
            times[case.name] = timer.measure(case)
        except BenchError as error:
            errors.append(f"{case.name}: {error}")
    if errors:
        raise BenchError("; ".join(errors))
    return {"value": geometric_mean(times.values()), **times}


def chosen_families(patterns: tuple[str, ...]) -> dict[str, list[Case]]:
    for pattern in patterns:
        if not any(fnmatchcase(case.name, pattern) for cases in FAMILIES.values() for case in cases):
            raise BenchError(f"there is no case {pattern}; `scripts/bench/run cases` lists them")
    return {
        family: [case for case in cases if any(fnmatchcase(case.name, pattern) for pattern in patterns or ["*"])]
        for family, cases in FAMILIES.items()
    }


def row(form: Form, family: str, cases: list[Case]) -> Row:
    """Each row has stores of its own, so that it does not pay for the merges of another."""
    name = row_name(form, family)
    ours = replace(form.ours, purpose=name)
    peers = {PEER: replace(form.valkey, purpose=name)}
    return Row(name, f"{len(cases)} cases", "µs of processor", partial(measure, form, cases, {}), ours, peers, has_cases=True)


def rows(settings: Settings) -> list[Row]:
    families = chosen_families(settings.cases)
    return [row(form, family, cases) for form in FORMS for family, cases in families.items() if cases]
