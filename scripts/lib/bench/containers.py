"""Commands on one host, in milliseconds and with the client's time. Each checks afterwards that the work was done."""

import statistics
import time
from collections.abc import Iterator
from pathlib import Path

from .host import Host
from .lab import IMAGE, Lab
from .system import expect


def timed(host: Host, *arguments: str | Path, output: str | None = None) -> float:
    began = time.monotonic()
    printed = host.cli(*arguments)
    elapsed = time.monotonic() - began
    if output is not None:
        expect("the output", printed, output)
    return elapsed * 1000


def runs(lab: Lab) -> Iterator[float]:
    for network in ["none", "bridge"]:
        command = ["run", "--rm", "--network", network, IMAGE, "echo", "hello"]
        yield statistics.median(timed(lab.workers[0], *command, output="hello") for _ in range(lab.size(5)))


def builds(lab: Lab) -> Iterator[float]:
    host, context = lab.workers[0], lab.directory / "context"
    context.mkdir()

    def build(steps: str) -> float:
        (context / "Dockerfile").write_text(f"FROM {IMAGE}\n{steps}")
        return timed(host, "build", "-q", "-t", "built", context)

    def inside(script: str) -> str:
        return host.cli("run", "--rm", "--network", "none", "built", "sh", "-c", script)

    # The first build also prepares the builder.
    build("RUN true")
    steps = "RUN cat /proc/sys/kernel/random/uuid >>/all\n" * lab.size(10)
    elapsed = build(steps)
    lines = inside("cat /all")
    expect("steps", len(lines.split()), lab.size(10))
    yield elapsed
    elapsed = build(steps)
    expect("the cached file", inside("cat /all"), lines)
    yield elapsed

    files = lab.size(5000)
    for number in range(files):
        file = context / f"app/{number // 100}/{number}"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"{number:7}\n" * 256)
    build("COPY app /app")
    (context / "app/0/0").write_text("changed\n")
    elapsed = build("COPY app /app")
    expect("the copy", inside("cat /app/0/0; find /app -type f | wc -l").split(), ["changed", str(files)])
    yield elapsed
