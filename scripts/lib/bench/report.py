"""The table, and its places in the README and the manual."""

import os
from collections.abc import Iterable
from pathlib import Path

from . import plot
from .engines import NAMES
from .parts import PARTS, ROWS, Row
from .results import Results
from .system import Failure

BEGIN, END = "<!--scripts/bench-->\n", "<!--/scripts/bench-->\n"
README, MANUAL, PLOT = Path("README.md"), Path("docs/reference/performance.md"), Path("docs/images/bench.svg")


def distinct(values: Iterable[object]) -> str:
    return " or ".join(sorted({str(value) for value in values if value}))


def table(results: Results, rows: list[Row]) -> str:
    heads = [f"{name.title()} {distinct(results.get(name, row).version for row in rows)}" for name in NAMES]
    lines = [f"| Measurement | {' | '.join(heads)} |", "|---|---|---|"]
    for row in rows:
        winner = results.winner(row)
        cells = [("**{}**" if name == winner else "{}").format(results.get(name, row)) for name in NAMES]
        lines.append(f"| {row.label} | {' | '.join(cells)} |")
    return "\n".join(lines)


def section(results: Results, rows: list[Row], page: Path) -> str:
    cells = [results.get(name, row) for name in NAMES for row in rows]
    rounds, cores = distinct(cell.rounds for cell in cells), distinct(cell.cores for cell in cells)
    caption = f"Medians (ranges) of {rounds} rounds on {cores} cores; bold is better."
    return f"\n{caption}\n\n{table(results, rows)}\n\n![All measurements]({os.path.relpath(PLOT, page.parent)})\n\n"


def write(results: Results, root: Path) -> None:
    """The README gets its own rows, and all that Starling loses."""
    missing = [
        part.name for part in PARTS if not all(results.get(name, row).version for name in NAMES for row in part.rows)
    ]
    if missing:
        raise Failure(f"nothing was written: first measure --only {','.join(missing)}")
    files = {PLOT: plot.draw(results)}
    short = [row for row in ROWS if row.in_readme or results.winner(row) == "docker"]
    for page, rows in [(README, short), (MANUAL, ROWS)]:
        before, _, rest = (root / page).read_text().partition(BEGIN)
        _, found, after = rest.partition(END)
        if not found:
            raise Failure(f"nothing was written: {page} needs the lines {BEGIN.strip()} and {END.strip()}")
        files[page] = before + BEGIN + section(results, rows, page) + END + after
    for file, content in files.items():
        (root / file).write_text(content)
