"""Formats numbers, and the line that the terminal shows for a row."""

from results import BEFORE, OURS, RowResult


def number(value: float) -> str:
    """Rounds to three significant digits. The measurements have no more."""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if abs(rounded) >= 100 else f"{rounded:g}"


def ratio(value: float) -> str:
    if value >= 10:
        return f"{value:,.0f}"
    return f"{value:.2f}" if value >= 0.1 else f"{value:.2g}"


def line(name: str, row: RowResult) -> str:
    """Returns our median, each other side's with the ratio to it, and our further figures. Each case gets a line more."""
    parts = [f"{name:<29}"]
    if OURS in row.sides:
        parts[0] += f"{number(row.median()):>10} {row.unit}"
        for side in row.sides:
            if side != OURS:
                parts.append(comparison(row, side))
        if {"floor", "valkey"} <= row.sides.keys():
            parts.append(f"floor ÷ valkey = {ratio(row.ratio('valkey', of='floor'))}")
        further = [f"{figure} {number(row.median(OURS, figure))}" for figure in row.sides[OURS][0] if figure != "value"]
        if further and not row.has_cases:
            parts.append(", ".join(further))
    parts += [f"FAILED {side}: {error}" for side, error in row.errors.items()]
    return "\n".join([" | ".join(parts), *(case_line(case, row) for case in row.case_names())])


def case_line(case: str, row: RowResult) -> str:
    comparisons = [comparison(row, side, case) for side in row.sides if side != OURS]
    return " | ".join([f"  {case:<27}{number(row.median(OURS, case)):>10} {row.unit}", *comparisons])


def comparison(row: RowResult, side: str, figure: str = "value") -> str:
    text = f"÷ {side} ({number(row.median(side, figure))}) = {ratio(row.ratio(side, figure))}"
    ratios = row.ratios(side, figure)
    if side.startswith(BEFORE) and len(ratios) > 1:
        text += f" [{ratio(min(ratios))} to {ratio(max(ratios))}]"
    return text
