"""The rows of the table, and the parts that measure them."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from . import containers, networks, swarm
from .lab import Lab


@dataclass(frozen=True)
class Row:
    label: str
    in_readme: bool = False
    more_is_better: bool = False


@dataclass(frozen=True)
class Part:
    name: str
    # Yields one value for each row.
    measure: Callable[[Lab], Iterator[float]]
    rows: list[Row]


# The parts of a round share a lab. `idle` needs a new one, and the last two leave it without some hosts.
PARTS = [
    Part("idle", swarm.idle, [Row("Idle CPU, % of a core", in_readme=True), Row("Idle memory, MiB", in_readme=True)]),
    Part("replicas", swarm.replicas, [Row("Start 100 replicas, s", in_readme=True), Row("Memory with them, MiB")]),
    Part("run", containers.runs, [Row("`run --rm --network none`, ms", in_readme=True), Row("`run --rm`, ms")]),
    Part(
        "update",
        networks.update,
        [
            Row("Update `stop-first`, s", in_readme=True),
            Row("Failed requests, `stop-first`", in_readme=True),
            Row("Update `start-first`, s"),
            Row("Failed requests, `start-first`"),
        ],
    ),
    Part("overlay", networks.overlay, [Row("Overlay, Gbit/s", in_readme=True, more_is_better=True)]),
    Part("encrypted", networks.encrypted, [Row("Encrypted overlay, Gbit/s", more_is_better=True)]),
    Part("writes", swarm.writes, [Row("Service creations/s, 8 clients", more_is_better=True)]),
    Part(
        "builds",
        containers.builds,
        [
            Row("Build ten `RUN` steps, ms", in_readme=True),
            Row("Build them cached, ms"),
            Row("`COPY` 5,000 files, one changed, ms"),
        ],
    ),
    Part("worker", swarm.lose_worker, [Row("Worker lost: task replaced, s", in_readme=True)]),
    Part("leader", swarm.lose_leader, [Row("Leader lost: next write, s", in_readme=True)]),
]
ROWS = [row for part in PARTS for row in part.rows]
