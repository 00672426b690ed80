"""The workloads and the delay line of the measurement of what protection costs. The first argument names one."""

import fcntl
import io
import os
import queue
import socket
import sqlite3
import struct
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
from collections.abc import Callable

LARGE = os.urandom(4 << 20)
PORT = 5999
TUNSETIFF, TUN_WITHOUT_HEADER = 0x400454CA, 0x1001


def files(count: int) -> Callable[[], object]:
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for number in range(count):
            entry = tarfile.TarInfo(f"{number // 20}/{number}")
            entry.size, entry.uid = 4000, 33
            tar.addfile(entry, io.BytesIO(bytes(entry.size)))
    command = ["/usr/bin/tar", "-xC", tempfile.mkdtemp(dir="/data")]
    return lambda: subprocess.run(command, input=archive.getvalue(), check=True)


def sqlite(count: int) -> Callable[[], object]:
    db = sqlite3.connect(tempfile.mkdtemp(dir="/data") + "/db", isolation_level=None)
    db.executescript("pragma journal_mode=wal; pragma synchronous=normal; create table t (n); create index i on t (n)")
    return lambda: [db.execute("insert into t values (?)", (number,)) for number in range(count)]


def large(_: int) -> Callable[[], object]:
    file = tempfile.mkstemp(dir="/data")[0]

    def commit() -> None:
        os.write(file, LARGE)
        os.fsync(file)

    return commit


def tcp(_: int) -> Callable[[], object]:
    connection = socket.create_connection((sys.argv[3], PORT))

    def send() -> None:
        connection.sendall(LARGE)
        connection.recv(1)

    return send


def receive_large() -> None:
    server = socket.create_server(("", PORT))
    while True:
        with server.accept()[0] as connection:
            connection.makefile("rb").read(len(LARGE))
            connection.sendall(b".")


def delay_line(seconds: float, peer: str) -> None:
    """Delays this host's packets to the peer, which are mostly acknowledgements."""
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", b"delay", TUN_WITHOUT_HEADER))
    out = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW)
    out.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
    out.connect((peer, 0))
    route = f"ip link set delay up txqueuelen 10000; ip route add {peer} dev delay src {out.getsockname()[0]}"
    subprocess.run(["sh", "-ec", f"echo 2 >/proc/sys/net/ipv4/conf/eth0/rp_filter; {route}"], check=True)
    packets: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()

    def forward() -> None:
        while True:
            due, packet = packets.get()
            if (left := due - time.monotonic()) > 0:
                time.sleep(left)
            if packet[0] >> 4 == 4:
                out.send(packet)

    threading.Thread(target=forward).start()
    while True:
        packet = os.read(device, 65536)
        packets.put((time.monotonic() + seconds, packet))


def measure(work: Callable[[], object]) -> None:
    """Prints the seconds that the work takes after a quiet second, and those of its own CPU time."""
    time.sleep(1)
    began, used = time.monotonic(), sum(os.times()[:4])
    work()
    print(time.monotonic() - began, sum(os.times()[:4]) - used)


if sys.argv[1] == "delay":
    delay_line(int(sys.argv[2]) / 1000, sys.argv[3])
elif sys.argv[1] == "receive":
    receive_large()
else:
    measure({it.__name__: it for it in (files, sqlite, large, tcp)}[sys.argv[1]](int(sys.argv[2])))
