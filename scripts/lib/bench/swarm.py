"""What a swarm costs when idle, how fast it starts tasks and accepts writes, and how long it needs after a fault."""

import itertools
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

from . import services
from .api import Api
from .lab import Lab
from .system import Failure, cpu_seconds, expect, pss_mebibytes, wait

# Lets the work of the previous step end.
SETTLE_SECONDS = 2
# One period of Docker's heartbeats.
IDLE_SECONDS = 5
WRITERS = 8


def idle(lab: Lab) -> Iterator[float]:
    time.sleep(SETTLE_SECONDS)
    processes = [pid for host in lab.hosts for pid in host.processes()]
    before = sum(map(cpu_seconds, processes))
    time.sleep(IDLE_SECONDS)
    yield (sum(map(cpu_seconds, processes)) - before) / IDLE_SECONDS * 100
    yield sum(map(pss_mebibytes, processes))


def replicas(lab: Lab) -> Iterator[float]:
    api, count = lab.leader().api, lab.size(100)
    began = time.monotonic()
    services.start(api, services.spec("many", count))
    elapsed = time.monotonic() - began
    expect("containers", sum(len(host.api.get("/containers/json")) for host in lab.workers), count)
    yield elapsed
    time.sleep(SETTLE_SECONDS / 2)
    yield sum(pss_mebibytes(pid) for host in lab.hosts for pid in host.processes())
    services.remove(lab, "many")


def writes(lab: Lab) -> Iterator[float]:
    leader, each = lab.leader(), lab.size(50)

    def create(writer: int) -> None:
        with closing(Api(leader.api.path)) as api:
            for number in range(each):
                api.post("/services/create", services.spec(f"s{writer}-{number}", 0))

    def remove(service: str) -> None:
        with closing(Api(leader.api.path)) as api:
            api.call("DELETE", f"/services/{service}")

    began = time.monotonic()
    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(create, range(WRITERS)))
    elapsed = time.monotonic() - began
    created = leader.api.get("/services")
    expect("services", len(created), WRITERS * each)
    yield len(created) / elapsed
    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(remove, (service["ID"] for service in created)))


def lose_worker(lab: Lab) -> Iterator[float]:
    api, nodes = lab.leader().api, lab.nodes()
    [task] = services.start(api, services.spec("moved", 1))
    [worker] = [host for host in lab.workers if nodes[host.name]["ID"] == task["NodeID"]]
    time.sleep(SETTLE_SECONDS)
    began = time.monotonic()
    worker.lose_power()
    services.running(api, 1, replaced=[task])
    yield time.monotonic() - began


def lose_leader(lab: Lab) -> Iterator[float]:
    leader = lab.leader()
    others = [host for host in lab.managers if host is not leader]
    numbers = itertools.count()
    accepted: list[float] = []

    def write(number: int) -> None:
        with closing(Api(others[number % 2].api.path, timeout=1)) as api, suppress(Failure):
            api.post("/services/create", services.spec(f"probe{number}", 0))
            accepted.append(time.monotonic())

    # A manager may hold a request for the dead leader, so new ones do not wait for earlier ones.
    def probe() -> list[float]:
        pool.submit(write, next(numbers))
        return accepted

    time.sleep(SETTLE_SECONDS)
    began = time.monotonic()
    leader.lose_power()
    with ThreadPoolExecutor(100) as pool:
        wait("a write is accepted", probe)
    yield min(accepted) - began
