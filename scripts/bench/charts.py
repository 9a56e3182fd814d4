"""Draws ratios as horizontal bars in SVG, in the colours of the manual's other pictures."""

import math
from dataclasses import dataclass
from html import escape

WIDTH = 680
LABEL_WIDTH = 275
PLOT_WIDTH = 375
BAR_HEIGHT = 14
GROUP_GAP = 10
TICK_COUNT_MAX = 8
STYLE = """\
  <style>
    svg { --paper: #fff; --ink: #1f2328; --dim: #59636e; --grid: #d1d9e0; --a: #0969da; --b: #bc4c00 }
    @media (prefers-color-scheme: dark) {
      svg { --paper: #0d1117; --ink: #e6edf3; --dim: #9ea7b3; --grid: #3d444d; --a: #58a6ff; --b: #f0883e }
    }
    text { font: 13px sans-serif; fill: var(--ink) } .title { font-size: 14px; font-weight: bold }
    .label { text-anchor: end } .tick { text-anchor: middle; fill: var(--dim) } .peer { text-anchor: middle }
    .paper { fill: var(--paper) } .series0 { fill: var(--a) } .series1 { fill: var(--b) }
    path { stroke: var(--grid) } .level { stroke: var(--ink); stroke-width: 1.5; stroke-dasharray: 5 4 }
  </style>"""


@dataclass(frozen=True)
class Chart:
    title: str
    # Its level, the ratio 1, is a dashed line.
    peer: str
    labels: list[str]
    # One or two series, each with a ratio for every label.
    series: dict[str, list[float]]

    def svg(self) -> str:
        top = 78 if len(self.series) > 1 else 56
        group_height = BAR_HEIGHT * len(self.series) + GROUP_GAP
        bottom = top + group_height * len(self.labels)
        axis = ticks(max(1, *(max(ratios) for ratios in self.series.values())))
        scale = PLOT_WIDTH / axis[-1]
        parts = [f'<rect class="paper" width="{WIDTH}" height="{bottom + 30}"/>', text("title", 12, 22, self.title), *self.legend()]
        for tick in axis:
            x = LABEL_WIDTH + tick * scale
            parts += [f'<path d="M{x:.0f} {top}V{bottom}"/>', text("tick", x, bottom + 18, f"{tick:g}")]
        for index, label in enumerate(self.labels):
            y = top + index * group_height
            parts.append(text("label", LABEL_WIDTH - 8, y + group_height / 2 + 4, label))
            for number, ratios in enumerate(self.series.values()):
                parts.append(bar(number, LABEL_WIDTH, y + GROUP_GAP / 2 + number * BAR_HEIGHT, ratios[index] * scale))
        level = LABEL_WIDTH + scale
        parts += [f'<path class="level" d="M{level:.0f} {top - 4}V{bottom}"/>', text("peer", level, top - 9, self.peer)]
        head = f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{bottom + 30}" viewBox="0 0 {WIDTH} {bottom + 30}" role="img">'
        return "\n".join([head, f"  <title>{escape(self.title)}</title>", STYLE, *(f"  {part}" for part in parts), "</svg>\n"])

    def legend(self) -> list[str]:
        if len(self.series) == 1:
            return []
        parts = []
        for number, name in enumerate(self.series):
            x = LABEL_WIDTH + number * PLOT_WIDTH / 2
            parts += [bar(number, x, 34, BAR_HEIGHT), text("legend", x + 20, 45, name)]
        return parts


def ticks(highest: float) -> list[float]:
    """Returns round numbers from 0 to at least `highest`."""
    steps = (digit * 10.0**power for power in range(-1, 9) for digit in (1, 2, 5))
    step = next(step for step in steps if highest / step <= TICK_COUNT_MAX)
    return [index * step for index in range(math.ceil(highest / step) + 1)]


def text(style: str, x: float, y: float, content: str) -> str:
    return f'<text class="{style}" x="{x:.0f}" y="{y:.0f}">{escape(content)}</text>'


def bar(series: int, x: float, y: float, width: float) -> str:
    return f'<rect class="series{series}" x="{x:.0f}" y="{y:.0f}" width="{max(width, 1):.0f}" height="{BAR_HEIGHT - 1}"/>'
