"""Overlay networks: their throughput, and the requests that an update loses."""

import json
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from . import services
from .host import Host
from .lab import IMAGE, Lab
from .load import load
from .system import Failure, Unsupported, run, wait

# The same for all machines. With BBR, its pacing would be measured.
CONGESTION_CONTROL = "cubic"


def attach(host: Host, network: str) -> Path:
    """Starts a container with the network's name, and returns its network namespace."""
    return host.network_of(host.cli("run", "-d", "--name", network, "--network", network, IMAGE, *services.SLEEP))


def update(lab: Lab) -> Iterator[float]:
    leader, count = lab.leader(), lab.size(8)
    leader.cli("network", "create", "-d", "overlay", "--attachable", "site")
    tasks = services.start(leader.api, services.spec("web", count, "site", ["httpd", "-f", "-h", "/etc"]))
    with load(attach(leader, "site"), "web") as requests:

        def await_answers(tasks: list[Any]) -> None:
            names = {task["Status"]["ContainerStatus"]["ContainerID"][:12] for task in tasks}
            wait(
                "only the new tasks exist",
                lambda: sum(len(it.api.get("/containers/json")) for it in lab.workers) == count,
            )
            wait("all tasks answer", lambda: {it.result() for it in requests[-20 * count :]} == names)

        await_answers(tasks)
        for order in ["stop-first", "start-first"]:
            first, began = len(requests), time.monotonic()
            flags = ["--force", "--detach", "--no-resolve-image", "--update-parallelism=4", f"--update-order={order}"]
            leader.cli("service", "update", *flags, "web")
            tasks = services.running(leader.api, count, replaced=tasks)
            yield time.monotonic() - began
            await_answers(tasks)
            yield sum(it.result() is None for it in requests[first:])
    leader.cli("rm", "-f", "site")
    services.remove(lab, "web")


def overlay(lab: Lab) -> Iterator[float]:
    yield throughput(lab, "plain")


def encrypted(lab: Lab) -> Iterator[float]:
    if lab.engine.name == "docker":
        state = f"src 192.0.2.1 dst 192.0.2.2 proto esp spi 256 aead rfc4106(gcm(aes)) 0x{'00' * 20} 64"
        try:
            run("unshare", "--net", "ip", "xfrm", "state", "add", *state.split())
        except Failure as error:
            raise Unsupported("ESP") from error
    yield throughput(lab, "encrypted", "--opt=encrypted")


def throughput(lab: Lab, network: str, *flags: str) -> float:
    """One TCP stream between containers on two hosts, in Gbit/s."""
    lab.leader().cli("network", "create", "-d", "overlay", "--attachable", *flags, network)
    hosts = lab.workers[:2]
    in_server, in_client = (["nsenter", f"--net={attach(host, network)}"] for host in hosts)
    address = hosts[0].api.get(f"/containers/{network}/json")["NetworkSettings"]["Networks"][network]["IPAddress"]
    with subprocess.Popen(
        ["setpriv", "--pdeathsig=KILL", *in_server, "iperf3", "-s"], stdout=subprocess.DEVNULL
    ) as server:
        try:
            wait("the overlay connects", lambda: run(*in_client, "busybox", "ping", "-c1", "-W1", address))
            wait("iperf3 listens", lambda: run(*in_server, "ss", "-Hltn", "sport = :5201"))
            report = json.loads(run(*in_client, "iperf3", "-J", "-t2", "-C", CONGESTION_CONTROL, "-c", address))
        finally:
            server.kill()
    if "error" in report:
        raise Failure(f"iperf3: {report['error']}")
    for host in hosts:
        host.cli("rm", "-f", network)
    return float(report["end"]["sum_received"]["bits_per_second"]) / 1e9
