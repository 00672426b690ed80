"""A host: one daemon in namespaces of its own."""

import os
import signal
import subprocess
from contextlib import suppress
from pathlib import Path

from .api import Api
from .engines import Engine
from .system import Failure, run, wait

# The shell stays as process 1: it reaps orphans, and its end is that of all the host's processes and mounts.
BOOT = """
hostname "$1"
mount -t tmpfs -o mode=755 tmpfs /run
# Whatever its data root, Docker writes to /var/lib/docker and /opt/containerd.
for path in /var/lib /opt; do
    mkdir -p /run/upper$path /run/work$path
    [ ! -d $path ] || mount -t overlay -o lowerdir=$path,upperdir=/run/upper$path,workdir=/run/work$path overlay $path
done
echo ready
read -r link_exists
ip link set lo up
ip address add "$2/24" dev eth0
ip link set eth0 up
shift 2
"$@" >&2 &
wait
"""
# The host also ends if this program is killed.
UNSHARE = "setpriv --pdeathsig KILL unshare --kill-child --pid --mount-proc --net --uts --ipc"


class Host:
    def __init__(self, engine: Engine, lab: Path, name: str, address: str) -> None:
        self.engine, self.lab, self.name, self.address = engine, lab, name, address
        self.api = Api(lab / f"{name}.sock")
        self.environment = {
            "PATH": f"{engine.client.parent}:{os.environ['PATH']}",
            "HOME": str(lab),
            "DOCKER_HOST": f"unix://{self.api.path}",
            "STARLING_HOST": f"unix://{self.api.path}",
            # Without this, Docker falls back to its old builder if buildx is missing.
            "DOCKER_BUILDKIT": "1",
            # Without this, Docker asks a registry before each task.
            "DOCKER_SERVICE_PREFER_OFFLINE_IMAGE": "1",
        }
        flags = [
            f"--config-file={lab}/daemon.json",
            f"--data-root={lab / name}",
            f"--host=unix://{self.api.path}",
            f"--cgroup-parent=/{lab.name}/{name}",
        ]
        with (lab / f"{name}.log").open("w") as log:
            self.process = subprocess.Popen(
                [*UNSHARE.split(), "sh", "-ec", BOOT, "sh", name, address, *engine.daemon, *flags],
                env=self.environment,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                start_new_session=True,
            )
        self.proc = Path(f"/proc/{self.process.pid}")

    def boot(self, bridge: str) -> None:
        """Connects the host to the bridge, and starts its daemon."""
        assert self.process.stdin and self.process.stdout
        with self.process.stdin as to_shell, self.process.stdout as from_shell:
            if not from_shell.readline():
                raise Failure(f"the namespaces of {self.name} could not be made")
            run(*f"ip link add {self.name} up master {bridge} type veth peer eth0 netns {self.process.pid}".split())
            to_shell.write(b"\n")

    def await_daemon(self) -> None:
        wait(f"{self.name} answers", lambda: self.process.poll() is not None or self.api.get("/version"))
        if self.process.returncode is not None:
            raise Failure(f"the daemon of {self.name} has ended")

    def cli(self, *arguments: str | Path) -> str:
        return run(self.engine.client, *arguments, env=self.environment)

    def processes(self) -> list[int]:
        """The daemon and its helpers, without the containers and process 1."""
        namespace = (self.proc / "ns/pid_for_children").readlink()
        found = set()
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(FileNotFoundError, ProcessLookupError, PermissionError):
                if (process / "ns/pid").readlink() == namespace:
                    found.add(int(process.name))
        return sorted(found - set(self._init()))

    def network_of(self, container: str) -> Path:
        pid = self.api.get(f"/containers/{container}/json")["State"]["Pid"]
        return self.proc / f"root/proc/{pid}/ns/net"

    def lose_power(self) -> None:
        """The link goes first, so that no peer sees a connection close."""
        run("ip", "link", "set", self.name, "nomaster")
        self.kill()

    def kill(self) -> None:
        """`unshare` outlives process 1, so that waiting for it waits for the whole host."""
        self.api.close()
        if self.process.poll() is None:
            for pid in self._init() or [self.process.pid]:
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)

    def _init(self) -> list[int]:
        return [int(pid) for pid in (self.proc / f"task/{self.process.pid}/children").read_text().split()]
