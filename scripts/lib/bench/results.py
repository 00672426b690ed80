"""The measured values, which are saved as they arrive."""

import json
import os
import statistics
from dataclasses import asdict, dataclass, field
from pathlib import Path

from .engines import NAMES, Engine
from .parts import Row
from .system import Unsupported


def rounded(value: float) -> float:
    """Two significant digits, or three from 10 on."""
    return float(f"{value:.2g}" if value < 10 else f"{value:.3g}")


def number(value: float) -> str:
    return f"{rounded(value):,g}"


@dataclass
class Cell:
    """All rounds of one row on one engine."""

    version: str = ""
    cores: int = 0
    values: list[float] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)
    kernel_lacks: str = ""

    @property
    def median(self) -> float:
        return statistics.median(self.values)

    @property
    def rounds(self) -> int:
        return len(self.values) + len(self.errors)

    def __str__(self) -> str:
        if self.kernel_lacks:
            return f"kernel lacks {self.kernel_lacks}"
        if not self.values:
            return "failed" if self.errors else "not measured"
        low, high = number(min(self.values)), number(max(self.values))
        text = number(self.median) + (f" ({low}–{high})" if low != high else "")
        return text + (f"; {len(self.errors)} of {self.rounds} rounds failed" if self.errors else "")


class Results:
    def __init__(self, file: Path) -> None:
        self.file = file
        saved = json.loads(file.read_text()) if file.exists() else {}
        self.cells = {key: Cell(**cell) for key, cell in saved.items()}
        self.of_this_run: dict[str, Cell] = {}

    def get(self, engine: str, row: Row) -> Cell:
        return self.cells.get(f"{engine}: {row.label}", Cell())

    def add(self, engine: Engine, row: Row, outcome: float | Exception) -> None:
        """The first outcome of a run replaces those of earlier runs."""
        key = f"{engine.name}: {row.label}"
        cell = self.cells[key] = self.of_this_run.setdefault(key, Cell(engine.version, len(os.sched_getaffinity(0))))
        if isinstance(outcome, Unsupported):
            cell.kernel_lacks = str(outcome)
        elif isinstance(outcome, Exception):
            cell.errors.append(repr(outcome))
        else:
            cell.values.append(outcome)
        partial = self.file.with_suffix(".partial")
        partial.write_text(json.dumps({key: asdict(cell) for key, cell in self.cells.items()}, indent=1))
        partial.replace(self.file)

    def winner(self, row: Row) -> str | None:
        """The engine with fewer failed rounds, or else with the better median as it is printed."""
        cells = {name: self.get(name, row) for name in NAMES}
        if not all(cell.rounds for cell in cells.values()):
            return None
        sign = -1 if row.more_is_better else 1
        ranks = {
            name: (len(cell.errors) / cell.rounds, sign * rounded(cell.median) if cell.values else 0)
            for name, cell in cells.items()
        }
        return min(ranks, key=lambda name: ranks[name]) if len(set(ranks.values())) > 1 else None
