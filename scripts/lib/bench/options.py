"""The command line. As a program, it prints the engines that `scripts/bench` must provide."""

import argparse
from dataclasses import dataclass

from .engines import NAMES
from .parts import PARTS, Part


@dataclass(frozen=True)
class Options:
    parts: list[Part]
    engines: list[str]
    rounds: int
    tiny: bool
    write: bool


def parse() -> Options:
    names = [part.name for part in PARTS]
    parser = argparse.ArgumentParser("scripts/bench", description="Measures Starling and Docker Swarm in turn.")
    parser.add_argument("--only", metavar="PART,...", default=",".join(names), help=", ".join(names))
    parser.add_argument("--engine", choices=NAMES, help="measure only this engine")
    parser.add_argument("--rounds", metavar="N", type=int, default=3, help="default 3; 0 reports the saved results")
    purpose = parser.add_mutually_exclusive_group()
    purpose.add_argument("--tiny", action="store_true", help="try the script with small sizes and separate results")
    purpose.add_argument("--write", action="store_true", help="write table and plot into the README and the manual")
    given = parser.parse_args()
    only = set(given.only.split(","))
    if not only <= set(names):
        parser.error(f"--only takes some of {','.join(names)}")
    if given.rounds < 0:
        parser.error("--rounds must be 0 or more")
    engines = [name for name in NAMES if given.rounds and given.engine in (None, name)]
    return Options([part for part in PARTS if part.name in only], engines, given.rounds, given.tiny, given.write)


if __name__ == "__main__":
    print(*parse().engines)
