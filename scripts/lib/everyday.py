"""Times the everyday commands through our client, Docker's and the dashboard, on a swarm of one host.

    everyday.py measure STARLING HOST-DIRECTORY SCALE [TEXT]   fills the host, and prints the figures as JSON
    everyday.py compare SMALL.json LARGE.json                  prints both as a table

The inputs grow with SCALE. The volume's files are this machine's own, so that their sizes and contents are real ones.
"""

import json
import os
import re
import shlex
import shutil
import statistics
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from dataclasses import asdict, dataclass
from itertools import islice
from pathlib import Path

STACKS, SERVICES, FILES, BACKUPS, LOG_LINES = 3, 100, 3000, 4, 50_000
RUNS = 3
SETTLE_SECONDS = 6
# The largest file that is copied into the volume.
MAX_BYTES = 4 << 20

SHOP = """
services:
  web: {image: busybox, command: busybox sleep 1d, stop_signal: SIGKILL, deploy: {update_config: {monitor: 100ms}}}
  db: {image: busybox, command: busybox sleep 1d, stop_signal: SIGKILL, volumes: ["data:/data"]}
volumes: {data: {}}
"""
BOTH_CLIENTS = [
    "info",
    "ps -a",
    "images",
    "volume ls",
    "network ls",
    "node ls",
    "node ps",
    "service ls",
    "service ps shop0_web",
    "service inspect shop0_web",
    "stack ls",
    "stack services large",
    "stack ps shop0",
    "stack config -c large.yaml",
    "stack deploy -d --resolve-image never -c large.yaml large",
    "service logs talker",
    "service logs --tail 100 talker",
    "service update -d --force shop0_web",
    "run --rm busybox busybox true",
    "system df",
]
OWN_CLIENT = [
    "stack deploy --dry-run --resolve-image never -c large.yaml new",
    "stack deploy --dry-run --resolve-image never -c large.yaml large",
    "stack deploy --dry-run --protect --resolve-image never -c large.yaml new",
    "stack deploy -d --resolve-image never -c shop.yaml shop0",
    "stack logs shop0",
    "stack history shop0",
    "service exec shop0_db busybox true",
    "swarm doctor",
    "swarm what-if",
    "volume copies files",
    "volume backup ls files",
    "volume export files",
]
DASHBOARD = ["/services?status=true", "/tasks", "/volumes?claims=1&services=1", "/swarm/doctor", "/swarm/what-if"]


@dataclass
class Figures:
    milliseconds: float
    client_cpu: float
    daemon_cpu: float
    client_mib: float


class Host:
    def __init__(self, starling: str, directory: Path, text: str) -> None:
        self.starling, self.directory, self.text = starling, directory, text
        found = subprocess.check_output(["pgrep", "-of", f"^[^ ]* daemon --data-root {directory}/data"])
        self.daemon = Path(f"/proc/{int(found)}")
        self.figures: dict[str, Figures] = {}

    def run(self, line: str) -> None:
        ended = subprocess.run([self.starling, *shlex.split(line)], capture_output=True)
        if ended.returncode != 0:
            raise SystemExit(f"{line}: {ended.stderr.decode()}")

    def daemon_cpu(self) -> float:
        """In milliseconds, with that of the children that have ended."""
        fields = (self.daemon / "stat").read_text().rsplit(") ", 1)[1].split()
        return sum(map(int, fields[11:15])) * 1000 / os.sysconf("SC_CLK_TCK")

    def time(self, name: str, work: Callable[[], tuple[float, float]], runs: int) -> None:
        """`work` returns the client's CPU time and memory."""
        samples = []
        for _ in range(runs):
            cpu, began = self.daemon_cpu(), time.monotonic()
            client_cpu, client_mib = work()
            samples.append(((time.monotonic() - began) * 1000, client_cpu, self.daemon_cpu() - cpu, client_mib))
        self.figures[name] = Figures(*map(statistics.median, zip(*samples, strict=True)))

    def command(self, program: str, line: str, note: str = "", runs: int = RUNS) -> None:
        def work() -> tuple[float, float]:
            words = [self.starling if program == "starling" else program, *shlex.split(line)]
            # A child of this process would count its memory too.
            measured = ["time", "-o", "usage", "-f", "%U %S %M", *words]
            ended = subprocess.run(measured, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)
            # A single host has problems, which these report by their exit codes.
            if ended.returncode != 0 and not line.startswith("swarm "):
                raise SystemExit(f"{program} {line}: {ended.stderr.decode()}")
            user, system, kib = map(float, Path("usage").read_text().splitlines()[-1].split())
            return (user + system) * 1000, kib / 1024

        name = f"{program} {line}{note}".replace(" --resolve-image never", "")
        # A command that runs once prepares the next.
        if runs == 1 or self.text in name:
            self.time(name, work, runs)


def real_files() -> Iterator[Path]:
    for top in ["/usr/include", "/usr/share", "/usr/lib"]:
        for directory, subdirectories, names in os.walk(top):
            subdirectories.sort()
            paths = (Path(directory, it) for it in sorted(names))
            yield from (it for it in paths if not it.is_symlink() and it.stat().st_size < MAX_BYTES)


def fill(host: Host, scale: int) -> None:
    image = subprocess.check_output(["tar", "-C", "/", "-ch", "bin/busybox"])
    subprocess.run([host.starling, "import", "-", "busybox"], input=image, check=True, stdout=subprocess.DEVNULL)
    host.run("swarm init --advertise-addr eth0")
    Path("shop.yaml").write_text(SHOP)
    for number in range(STACKS * scale):
        host.run(f"stack deploy -d --resolve-image never -c shop.yaml shop{number}")
    # The network would have too few virtual IPs.
    service = "  s{0}: {{image: busybox, environment: {{N: '{0}'}}, deploy: {{replicas: 0, endpoint_mode: dnsrr}}}}\n"
    Path("large.yaml").write_text("services:\n" + "".join(map(service.format, range(SERVICES * scale))))
    host.command("starling", "stack deploy -d --resolve-image never -c large.yaml large", ", first", runs=1)
    talk = f"busybox yes GET /orders/7 HTTP/1.1 200 Mozilla/5.0 | busybox head -n {LOG_LINES * scale}; busybox sleep 1d"
    host.run(f"service create -q --no-resolve-image --name talker busybox busybox sh -c {shlex.quote(talk)}")


def back_up(host: Host, scale: int) -> None:
    Path("passphrase").write_text("only for this measurement\n")
    Path("backups").mkdir()
    host.run(f"backup set {Path.cwd()}/backups --passphrase-file passphrase")
    os.environ.update(RESTIC_REPOSITORY="restic", RESTIC_PASSWORD_FILE="passphrase", RESTIC_CACHE_DIR="cache")
    subprocess.run(["restic", "init"], check=True, stdout=subprocess.DEVNULL)
    for name in ["files", "small"]:
        mount = f"--mount src={name},dst=/data"
        host.run(f"service create -q --no-resolve-image --name {name} {mount} busybox busybox sleep 1d")
    Path("volume").symlink_to(host.directory / "data/volumes/files/_data")
    for source in islice(real_files(), FILES * scale):
        copy = Path("volume", *source.parts[1:])
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(source, copy)
    os.sync()
    # Few files of a real volume have been written in the last seconds.
    time.sleep(SETTLE_SECONDS)
    for note in [", first", ", second"]:
        host.command("starling", "volume backup create files", note, runs=1)
        host.command("restic", "backup volume/usr", note, runs=1)
    host.command("starling", "volume backup restore files --as restored", runs=1)
    host.command("restic", "restore latest --target restored", runs=1)
    for number in range(BACKUPS * scale):
        (host.directory / "data/volumes/small/_data/file").write_text(str(number))
        host.run("volume backup create small")
    host.command("starling", "volume backup ls small")


def browse(host: Host) -> None:
    with subprocess.Popen([host.starling, "ui", "-p", "0"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        try:
            assert server.stdout
            matches = (re.search(r"(http://[\d.:]+)/\S*code=([\w-]+)", it.decode()) for it in server.stdout)
            origin, code = next(filter(None, matches)).groups()
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            token = json.load(opener.open(f"{origin}/session", json.dumps({"Code": code}).encode()))["Token"]
            opener.addheaders = [("Authorization", f"Bearer {token}")]
            for path in filter(lambda it: host.text in f"dashboard {it}", DASHBOARD):

                def get(path: str = path) -> tuple[float, float]:
                    opener.open(f"{origin}/api{path}").read()
                    return 0, 0

                host.time(f"dashboard {path}", get, RUNS)
        finally:
            server.kill()


def measure(starling: str, directory: str, scale: str, text: str = "") -> None:
    host = Host(starling, Path(directory), text)
    (host.directory / "everyday").mkdir()
    os.chdir(host.directory / "everyday")
    os.environ["DOCKER_HOST"] = os.environ["STARLING_HOST"]
    fill(host, int(scale))
    back_up(host, int(scale))
    for line in OWN_CLIENT:
        host.command("starling", line)
    for line in BOTH_CLIENTS:
        host.command("starling", line)
        host.command("docker", line)
    browse(host)
    peak = re.findall(r"VmHWM:\s*(\d+)", (host.daemon / "status").read_text())
    print(json.dumps({"peak": int(peak[0]) // 1024, "rows": {k: asdict(v) for k, v in host.figures.items()}}))


def compare(*paths: str) -> None:
    small, large = (json.loads(Path(it).read_text()) for it in paths)
    print(f"{'':76}{'small':>7}{'large':>8}{'times':>7} | CPU of the client, the daemon; MiB of the client")
    for name, row in large["rows"].items():
        before, it = Figures(**small["rows"][name]).milliseconds, Figures(**row)
        times = f"{before:7.0f}{it.milliseconds:8.0f}{it.milliseconds / before:7.1f}"
        print(f"{name:76}{times} |{it.client_cpu:7.0f}{it.daemon_cpu:7.0f}{it.client_mib:5.0f}")
    print(f"Times are milliseconds. The daemon's peak memory is {small['peak']} and {large['peak']} MiB.")


MODES: dict[str, Callable[..., None]] = {"measure": measure, "compare": compare}
MODES[sys.argv[1]](*sys.argv[2:])
