"""The web service that measures output commit. A request's path names its work, and the answer has its CPU seconds."""

import io
import os
import socket
import sqlite3
import struct
import tarfile
import tempfile
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from subprocess import run

LARGE = os.urandom(4 << 20)


class Database:
    """As little of PostgreSQL's protocol as trusted, simple queries need."""

    def __init__(self) -> None:
        self.socket = socket.create_connection(("db", 5432))
        self.input = self.socket.makefile("rb")
        start = struct.pack("!i", 3 << 16) + b"user\0postgres\0\0"
        self.exchange(struct.pack("!i", len(start) + 4) + start)

    def exchange(self, message: bytes) -> None:
        self.socket.sendall(message)
        kind = b""
        while kind != b"Z":
            kind, length = struct.unpack("!ci", self.input.read(5))
            body = self.input.read(length - 4)
            if kind == b"E":
                raise OSError(body)

    def query(self, text: bytes, times: int) -> None:
        for _ in range(times):
            self.exchange(b"Q" + struct.pack("!i", len(text) + 5) + text + b"\0")


class Work:
    def __init__(self) -> None:
        self.database = Database()
        self.writes_until = 0.0
        self.archive = io.BytesIO()
        with tarfile.open(fileobj=self.archive, mode="w") as tar:
            for number in range(5000):
                entry = tarfile.TarInfo(f"{number // 20}/{number}")
                entry.size, entry.uid = 4000, 33
                tar.addfile(entry, io.BytesIO(bytes(entry.size)))

    def commits(self) -> None:
        self.database.query(b"insert into numbers values (1)", 30)

    def uploads(self) -> None:
        for _ in range(10):
            Path(f"/data/{time.time_ns()}").write_bytes(LARGE[:4000])
        self.commits()

    def reads(self) -> None:
        self.database.query(b"select 1", 20)

    def download(self) -> bytes:
        return LARGE

    def nothing(self) -> None:
        pass

    def writer(self) -> None:
        """Commits in the background for some seconds."""

        def write(until: float) -> None:
            own = Database()
            while time.monotonic() < until:
                own.query(b"insert into numbers values (2)", 1)
                time.sleep(0.005)

        threading.Thread(target=write, args=[time.monotonic() + 6]).start()

    def files(self) -> None:
        run(["/usr/bin/tar", "-xC", tempfile.mkdtemp(dir="/data")], input=self.archive.getvalue(), check=True)

    def sqlite(self) -> None:
        db = sqlite3.connect(tempfile.mkdtemp(dir="/data") + "/db", isolation_level=None)
        db.executescript(
            "pragma journal_mode=wal; pragma synchronous=normal; create table t (n); create index i on t (n)"
        )
        for number in range(10000):
            db.execute("insert into t values (?)", (number,))


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    wbufsize = -1

    def do_GET(self) -> None:
        used = sum(os.times()[:4])
        body = getattr(WORK, self.path[1:])() or str(sum(os.times()[:4]) - used).encode()
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))


WORK = Work()
ThreadingHTTPServer(("", 80), Handler).serve_forever()
