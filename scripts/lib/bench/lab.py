"""A swarm of three managers and three workers, on a bridge without an uplink."""

import os
import shutil
import signal
import tempfile
from pathlib import Path
from typing import Any

from .engines import Engine
from .host import Host
from .system import leave_network, run, wait

IMAGE = "busybox:1"
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class Lab:
    def __init__(self, engine: Engine, tiny: bool) -> None:
        self.engine, self.tiny = engine, tiny
        # /tmp may be in memory, where a sync costs nothing.
        self.directory = Path(tempfile.mkdtemp(prefix="starling-bench.", dir="/var/tmp"))
        self.hosts: list[Host] = []

    @property
    def managers(self) -> list[Host]:
        return self.hosts[:3]

    @property
    def workers(self) -> list[Host]:
        return self.hosts[3:]

    def size(self, full: int) -> int:
        return min(full, 3) if self.tiny else full

    def nodes(self) -> dict[str, Any]:
        return {node["Description"]["Hostname"]: node for node in self.hosts[0].api.get("/nodes")}

    def leader(self) -> Host:
        nodes = self.nodes()
        return next(host for host in self.managers if nodes[host.name]["ManagerStatus"].get("Leader"))

    def start(self) -> None:
        leave_network()
        run("ip", "link", "add", "switch", "up", "type", "bridge")
        # A real switch does not run the hosts' packets through a firewall.
        for setting in Path("/proc/sys/net/bridge").glob("bridge-nf-call-*"):
            setting.write_text("0")
        (self.directory / "daemon.json").write_text("{}")
        plugins = self.directory / ".docker/cli-plugins"
        plugins.mkdir(parents=True)
        (plugins / "docker-buildx").symlink_to(self.engine.client.with_name("docker-buildx"))
        for number, name in enumerate(["m1", "m2", "m3", "w1", "w2", "w3"], 1):
            self.hosts.append(Host(self.engine, self.directory, name, f"192.0.2.{number}"))
            self.hosts[-1].boot("switch")
        for host in self.hosts:
            host.await_daemon()
        self._load_image()
        self._form_swarm()

    def _load_image(self) -> None:
        root, archive = self.directory / "image", self.directory / "image.tar"
        (root / "bin").mkdir(parents=True)
        shutil.copy(shutil.which("busybox") or "busybox", root / "bin")
        for name in set(run("busybox", "--list").split()) - {"busybox"}:
            (root / "bin" / name).symlink_to("busybox")
        run("tar", "-C", root, "-cf", archive, ".")
        self.hosts[0].cli("import", archive, IMAGE)
        self.hosts[0].cli("save", "-o", archive, IMAGE)
        for host in self.hosts[1:]:
            host.cli("load", "-i", archive)

    def _form_swarm(self) -> None:
        first = self.hosts[0]
        first.cli("swarm", "init", "--advertise-addr", first.address)
        tokens = first.api.get("/swarm")["JoinTokens"]
        for host in self.hosts[1:]:
            request = {
                "ListenAddr": "0.0.0.0:2377",
                "AdvertiseAddr": host.address,
                "RemoteAddrs": [f"{first.address}:2377"],
                "JoinToken": tokens["Manager" if host in self.managers else "Worker"],
            }
            host.api.post("/swarm/join", request)

        def is_complete() -> bool:
            nodes = first.api.get("/nodes")
            ready = sum(node["Status"]["State"] == "ready" for node in nodes)
            voters = sum(node.get("ManagerStatus", {}).get("Reachability") == "reachable" for node in nodes)
            return (ready, voters) == (len(self.hosts), len(self.managers))

        wait("all nodes are ready", is_complete)

    def save_logs(self, directory: Path) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        for log in self.directory.glob("*.log"):
            shutil.copy(log, directory)

    def close(self) -> None:
        """Removes everything. A signal takes effect afterwards."""
        signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
        try:
            for host in self.hosts:
                host.kill()
            for host in self.hosts:
                host.process.wait()
            # On a disk that discards freed blocks, removing one file at a time takes a minute.
            run("setsid", "sh", "-c", 'find "$0" -xdev -type f -print0 | xargs -0r -P32 -n100 rm', self.directory)
            shutil.rmtree(self.directory)
            for hierarchy in [Path("/sys/fs/cgroup"), *Path("/sys/fs/cgroup").iterdir()]:
                for group, _, _ in os.walk(hierarchy / self.directory.name, topdown=False):
                    Path(group).rmdir()
        finally:
            signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)
