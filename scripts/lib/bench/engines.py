"""What differs between the engines. Both run with their default settings and their own client."""

import os
from dataclasses import dataclass
from pathlib import Path

from .system import run

NAMES = ("starling", "docker")


@dataclass(frozen=True)
class Engine:
    name: str
    version: str
    client: Path
    daemon: list[str]


def find(name: str) -> Engine:
    if name == "starling":
        client = Path(os.environ["STARLING_BIN"]).resolve()
        daemon = [str(client), "daemon"]
    else:
        client = Path(os.environ["STARLING_BENCH_DOCKER"]).resolve() / "docker"
        daemon = [str(client.with_name("dockerd")), "--exec-opt", "native.cgroupdriver=cgroupfs"]
    version = next(word for word in run(daemon[0], "--version").split() if word[0].isdigit())
    return Engine(name, version.rstrip(",").split("+")[0], client, daemon)
