"""Commands, waits and namespaces."""

import ctypes
import os
import subprocess
import threading
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")

# For each command and wait. Docker's slowest step, an election with a split vote, takes up to 40 seconds.
LIMIT_SECONDS = 60
CLONE_NEWNET = 0x40000000
LIBC = ctypes.CDLL(None, use_errno=True)


class Failure(Exception):
    """An engine or a command did not do what it was asked."""


class Unsupported(Exception):
    """The kernel lacks the named feature, which the engine needs."""


def expect(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        raise Failure(f"{what}: {found!r} instead of {wanted!r}")


def run(*command: str | Path, env: Mapping[str, str] | None = None) -> str:
    # A timeout of `subprocess` polls for the exit, which would add milliseconds to a measured command.
    with subprocess.Popen(
        command, env=env, text=True, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as process:
        timer = threading.Timer(LIMIT_SECONDS, process.kill)
        try:
            timer.start()
            output, errors = process.communicate()
        finally:
            timer.cancel()
            process.kill()
    if process.returncode != 0:
        raise Failure(f"{' '.join(map(str, command))} ended with {process.returncode}: {errors or output}".strip())
    return output.strip()


def wait(what: str, probe: Callable[[], T | None]) -> T:
    """Returns the first true result. Polls become rarer, so that they cost little CPU and at most 3% of a long wait."""
    began = time.monotonic()
    reason = ""
    while (elapsed := time.monotonic() - began) < LIMIT_SECONDS:
        try:
            if result := probe():
                return result
            reason = ""
        except (Failure, OSError) as error:
            reason = f": {error}"
        time.sleep(max(0.01, elapsed * 0.03))
    raise Failure(f"waited {LIMIT_SECONDS} s until {what}{reason}")


def leave_network() -> None:
    """Moves this thread to a new network namespace."""
    _check(LIBC.unshare(CLONE_NEWNET))


def enter_network(namespace: Path) -> None:
    """Moves this thread to that network namespace."""
    with namespace.open() as file:
        _check(LIBC.setns(file.fileno(), CLONE_NEWNET))


def _check(result: int) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def cpu_seconds(pid: int) -> float:
    """Unlike the ticks in /proc, this clock is exact enough for an idle process."""
    clock = ctypes.c_int()
    if code := LIBC.clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise OSError(code, os.strerror(code))
    return time.clock_gettime(clock.value)


def pss_mebibytes(pid: int) -> float:
    words = Path(f"/proc/{pid}/smaps_rollup").read_text().split()
    return int(words[words.index("Pss:") + 1]) / 1024
