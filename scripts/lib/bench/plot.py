"""Draws each row as two bars on a linear scale of its own, with a line for the range."""

from html import escape

from .engines import NAMES
from .parts import ROWS, Row
from .results import Results, number

COLOURS = {"starling": "#0072b2", "docker": "#e69f00"}
COLUMNS = 3
# In pixels.
MARGIN, LEGEND_HEIGHT, PANEL_WIDTH, PANEL_HEIGHT, LONGEST_BAR = 16, 56, 290, 68, 210


def text(x: float, y: float, content: str) -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}">{escape(content)}</text>'


def bar(x: float, y: float, width: float, engine: str) -> str:
    return f'<rect x="{x:.0f}" y="{y:.0f}" width="{max(width, 1):.1f}" height="14" fill="{COLOURS[engine]}"/>'


def panel(results: Results, row: Row, x: int, y: int) -> list[str]:
    cells = {name: results.get(name, row) for name in NAMES}
    scale = LONGEST_BAR / (max((value for cell in cells.values() for value in cell.values), default=0) or 1)
    shapes = [text(x, y, row.label.replace("`", "") + (" ↑" if row.more_is_better else ""))]
    for top, (name, cell) in zip([y + 8, y + 25], cells.items(), strict=True):
        if cell.errors or not cell.values:
            shapes += [bar(x, top, 0, name), text(x + 6, top + 12, str(cell))]
            continue
        low, high = x + min(cell.values) * scale, x + max(cell.values) * scale
        shapes += [
            bar(x, top, cell.median * scale, name),
            f'<path d="M{low:.1f} {top + 7}H{high:.1f}" stroke="black" stroke-width="2"/>',
            text(high + 6, top + 12, number(cell.median)),
        ]
    return shapes


def draw(results: Results) -> str:
    shapes = [text(MARGIN + 200, 24, "Bars are medians, and lines ranges. Less is better, except with ↑.")]
    for x, name in zip([MARGIN, MARGIN + 100], NAMES, strict=True):
        shapes += [bar(x, 12, 14, name), text(x + 20, 24, name.title())]
    for index, row in enumerate(ROWS):
        line, column = divmod(index, COLUMNS)
        shapes += panel(results, row, MARGIN + column * PANEL_WIDTH, LEGEND_HEIGHT + line * PANEL_HEIGHT)
    width, height = MARGIN + COLUMNS * PANEL_WIDTH, LEGEND_HEIGHT + (line + 1) * PANEL_HEIGHT - MARGIN
    size = f'width="{width}" height="{height}"'
    head = (
        f'<svg xmlns="http://www.w3.org/2000/svg" {size} viewBox="0 0 {width} {height}" style="font:13px sans-serif">'
    )
    return "\n".join([head, f'<rect {size} fill="white"/>', *shapes, "</svg>\n"])
