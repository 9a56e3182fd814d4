"""Sums the wide table up. A row is one family in one form, and has a figure for each case."""

from collections.abc import Mapping
from statistics import geometric_mean

from report import number, ratio
from results import OURS, Results, RowResult
from wide.cases import FAMILIES
from wide.forms import FORMS, Form

PEER = "valkey"
WORST_COUNT = 10


def row_name(form: Form, family: str) -> str:
    return f"wide-{form.name}-{family}"


def row_names() -> list[str]:
    return [row_name(form, family) for form in FORMS for family in FAMILIES]


def case_ratios(rows: list[RowResult], side: str = PEER) -> dict[str, float]:
    return {name: row.ratio(side, name) for row in rows for name in row.case_names()}


def worst_first(ratios: Mapping[str, float]) -> list[str]:
    return sorted(ratios, key=lambda name: -ratios[name])


def lines(rows: Mapping[str, RowResult]) -> list[str]:
    """Returns for each form and side the mean of all its cases, and the worst of them."""
    result = []
    for form in FORMS:
        measured = [rows[name] for family in FAMILIES if (name := row_name(form, family)) in rows]
        worked = [row for row in measured if OURS in row.sides]
        for side in dict.fromkeys(side for row in worked for side in row.sides if side != OURS):
            ratios = case_ratios([row for row in worked if side in row.sides], side)
            worst = ", ".join(f"{name} {ratio(ratios[name])}" for name in worst_first(ratios)[:WORST_COUNT])
            mean = ratio(geometric_mean(ratios.values()))
            result.append(f"{form.name} ÷ {side}: geometric mean {mean} of {number(len(ratios))} cases | worst: {worst}")
    return result


def cells(rows: list[RowResult]) -> list[str]:
    ratios = case_ratios(rows)
    worst = worst_first(ratios)[0]
    return [ratio(geometric_mean(ratios.values())), f"{ratio(ratios[worst])} `{worst}`"]


def markdown(results: Results) -> str:
    headings = [heading for form in FORMS for heading in (f"`{form.flag}`" if form.flag else form.name, "its worst")]
    table = [["processor time ÷ Valkey's", *headings]]
    for title, families in {**{family: [family] for family in FAMILIES}, "**all cases**": list(FAMILIES)}.items():
        table.append([title, *(cell for form in FORMS for cell in cells([results.rows[row_name(form, family)] for family in families]))])
    head, *body = [f"| {' | '.join(line)} |" for line in table]
    return "\n".join([head, "|---|" + "--:|---|" * len(FORMS), *body])
