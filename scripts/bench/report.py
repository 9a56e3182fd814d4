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
    """Returns our median, each other side's with the ratio to it, and our further figures."""
    parts = [f"{name:<29}"]
    if OURS in row.sides:
        parts[0] += f"{number(row.median()):>10} {row.unit}"
        for side in row.sides:
            if side != OURS:
                parts.append(comparison(row, side))
        further = [f"{figure} {number(row.median(OURS, figure))}" for figure in row.sides[OURS][0] if figure != "value"]
        if further:
            parts.append(", ".join(further))
    parts += [f"FAILED {side}: {error}" for side, error in row.errors.items()]
    return " | ".join(parts)


def comparison(row: RowResult, side: str) -> str:
    text = f"÷ {side} ({number(row.median(side))}) = {ratio(row.ratio(side))}"
    ratios = row.ratios(side)
    if side.startswith(BEFORE) and len(ratios) > 1:
        text += f" [{ratio(min(ratios))} to {ratio(max(ratios))}]"
    return text
