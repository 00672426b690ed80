"""Services and their tasks. A lab runs one service at a time."""

from collections.abc import Sequence
from typing import Any

from .api import Api
from .lab import IMAGE, Lab
from .system import wait

SLEEP = ("sleep", "10000")


def spec(name: str, replicas: int, network: str = "host", command: Sequence[str] = SLEEP) -> dict[str, Any]:
    return {
        "Name": name,
        "Mode": {"Replicated": {"Replicas": replicas}},
        "TaskTemplate": {
            # As process 1, busybox ignores SIGTERM, and each stop would take the whole grace period.
            "ContainerSpec": {"Image": IMAGE, "Command": command, "StopSignal": "SIGKILL"},
            "Placement": {"Constraints": ["node.role==worker"]},
            "Networks": [{"Target": network}],
        },
        # Docker's virtual IPs need IPVS, which not every kernel has.
        "EndpointSpec": {"Mode": "dnsrr"},
    }


def running(api: Api, count: int, replaced: Sequence[Any] = ()) -> list[Any]:
    """Waits until so many tasks run, apart from the replaced ones, and returns them."""
    old = {task["ID"] for task in replaced}

    def probe() -> list[Any] | None:
        tasks = [task for task in api.get("/tasks") if task["ID"] not in old]
        tasks = [task for task in tasks if task["Status"]["State"] == task["DesiredState"] == "running"]
        return tasks if len(tasks) == count else None

    return wait(f"{count} tasks run", probe)


def start(api: Api, service: dict[str, Any]) -> list[Any]:
    api.post("/services/create", service)
    return running(api, service["Mode"]["Replicated"]["Replicas"])


def remove(lab: Lab, name: str) -> None:
    lab.leader().api.call("DELETE", f"/services/{name}")
    wait("the containers are gone", lambda: not any(host.api.get("/containers/json?all=1") for host in lab.workers))
