"""Alternates the engines, so that a change in the machine's speed affects both, and reports."""

import fcntl
import os
import signal
import sys
from pathlib import Path

from . import engines, plot, report, rounds
from .lab import STOP_SIGNALS
from .options import Options, parse
from .parts import ROWS
from .results import Results
from .system import Failure


def bench(options: Options, directory: Path) -> None:
    results = Results(directory / ("tiny.json" if options.tiny else "results.json"))
    found = [engines.find(name) for name in options.engines]
    all_well = True
    for number in range(1, options.rounds + 1):
        for engine in found:
            print(f"== round {number}: {engine.name} {engine.version}", flush=True)
            all_well &= rounds.measure(engine, options.parts, options.tiny, results)
    print(report.table(results, ROWS))
    results.file.with_suffix(".svg").write_text(plot.draw(results))
    if options.write:
        report.write(results, Path.cwd())
    if not all_well:
        raise Failure("some parts failed; --only and --engine repeat them")


def main() -> None:
    options, directory = parse(), Path(os.environ["STARLING_BENCH_DIR"])
    for stop in STOP_SIGNALS:
        signal.signal(stop, signal.default_int_handler)
    directory.mkdir(parents=True, exist_ok=True)
    with (directory / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise Failure("another run uses the same results; wait for it") from None
        bench(options, directory)


try:
    main()
except KeyboardInterrupt:
    print("bench: interrupted; --rounds 0 shows the saved results", file=sys.stderr)
    sys.exit(130)
except (Failure, OSError) as error:
    sys.exit(f"bench: {error}")
