"""Tests of what is saved and published. `scripts/bench --tiny --rounds 1` tries the measurements."""

import io
import shutil
import tempfile
import unittest
from collections.abc import Iterator
from contextlib import redirect_stdout
from pathlib import Path
from unittest.mock import patch
from xml.etree import ElementTree

from . import report, rounds
from .engines import NAMES, Engine
from .lab import Lab
from .parts import ROWS, Part
from .results import Cell, Results
from .system import Failure

STARLING, DOCKER = (Engine(name, "1.0", Path(), []) for name in NAMES)


class Tests(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for file in [report.MANUAL, report.PLOT]:
            (self.root / file).parent.mkdir(parents=True)
        for page in [report.README, report.MANUAL]:
            shutil.copy(Path(__file__).parents[3] / page, self.root / page)
        results = self.new_run()
        for row in ROWS:
            results.add(STARLING, row, 1)
            results.add(DOCKER, row, 2)

    def new_run(self) -> Results:
        return Results(self.root / "results.json")

    def test_a_cell_shows_median_range_and_failures(self) -> None:
        self.assertEqual(str(Cell(values=[1234, 0.512, 12.34])), "12.3 (0.51–1,230)")
        self.assertEqual(str(Cell(values=[0, 0], errors=["lost"])), "0; 1 of 3 rounds failed")

    def test_a_run_replaces_only_its_own_cells(self) -> None:
        results = self.new_run()
        for value in [5, 6]:
            results.add(STARLING, ROWS[0], value)
        saved = [self.new_run().get(name, row).values for row in ROWS[:2] for name in NAMES]
        self.assertEqual(saved, [[5, 6], [2], [1], [2]])

    def test_a_failed_row_loses_no_other_and_its_lab_is_replaced(self) -> None:
        labs = []

        def fails(lab: Lab) -> Iterator[float]:
            yield from works(lab)
            raise Failure("lost")

        def works(lab: Lab) -> Iterator[float]:
            labs.append(lab)
            yield 7

        parts = [Part("fails", fails, ROWS[:2]), Part("works", works, ROWS[2:3])]
        with patch.object(Lab, "start"), redirect_stdout(io.StringIO()):
            self.assertFalse(rounds.measure(STARLING, parts, True, self.new_run()))
        self.assertEqual([str(self.new_run().get("starling", row)) for row in ROWS[:3]], ["7", "failed", "7"])
        self.assertEqual(self.new_run().winner(ROWS[1]), "docker")
        self.assertIsNot(labs[0], labs[1])

    def test_the_readme_has_each_row_that_starling_loses(self) -> None:
        for _ in range(2):
            report.write(self.new_run(), self.root)
        readme, manual = ((self.root / page).read_text() for page in [report.README, report.MANUAL])
        for row in ROWS:
            line = f"| {row.label} | " + ("1 | **2** |" if row.more_is_better else "**1** | 2 |")
            self.assertEqual(manual.count(line), 1)
            self.assertEqual(line in readme, row.in_readme or row.more_is_better)
        self.assertIn(ROWS[-1].label, ElementTree.parse(self.root / report.PLOT).getroot().itertext())

    def test_nothing_is_written_without_all_rows_and_markers(self) -> None:
        self.assertRaises(Failure, report.write, Results(self.root / "none.json"), self.root)
        (self.root / report.MANUAL).write_text(report.BEGIN)
        self.assertRaises(Failure, report.write, self.new_run(), self.root)
        self.assertFalse((self.root / report.PLOT).exists())
