"""One round of one engine."""

import time
from contextlib import closing

from .engines import Engine
from .lab import Lab
from .parts import Part
from .results import Results, number
from .system import Unsupported


def measure(engine: Engine, parts: list[Part], tiny: bool, results: Results) -> bool:
    """Returns whether all went well. After a failed part, the others go on in a new lab."""
    pending, all_well = list(parts), True
    while pending:
        with closing(Lab(engine, tiny)) as lab:
            while pending:
                if not measure_part(lab, pending.pop(0), results):
                    all_well = False
                    break
    return all_well


def measure_part(lab: Lab, part: Part, results: Results) -> bool:
    rows, began = list(part.rows), time.monotonic()
    try:
        if not lab.hosts:
            lab.start()
        for value in part.measure(lab):
            row = rows.pop(0)
            results.add(lab.engine, row, value)
            print(f"    {row.label}: {number(value)}", flush=True)
    # An answer of an unexpected form can raise anything.
    except Exception as error:
        for row in rows:
            results.add(lab.engine, row, error)
        if not isinstance(error, Unsupported):
            logs = results.file.parent / f"logs/{lab.engine.name}-{part.name}"
            lab.save_logs(logs)
            print(f"  {part.name} FAILED: {error!r}; see {logs}", flush=True)
            return False
    print(f"  {part.name} took {time.monotonic() - began:.0f} s", flush=True)
    return True
