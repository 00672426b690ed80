"""Commits numbers to a database in /data, and appends each to /shared/acknowledged once it is committed.

At each start, it appends the acknowledged numbers that the database lacks to /shared/lost. KIND names the database.
Behind a gate, it sends its lines to LEDGER instead, a `HOST:PORT` that first sends the earlier ones.
"""

import importlib
import mmap
import os
import socket
import sqlite3
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, TextIO

Store = tuple[set[int], Callable[[int], object]]


def serve(command: str, connect: Callable[[], Any]) -> Any:
    server = subprocess.Popen(command.split())
    while server.poll() is None:
        try:
            return connect()
        except Exception:
            time.sleep(0.1)
    raise SystemExit("the database does not start")


def sql(cursor: Any, *settings: str) -> Store:
    for statement in (*settings, "create table if not exists numbers (number bigint)", "select * from numbers"):
        cursor.execute(statement)
    return {row[0] for row in cursor.fetchall()}, lambda it: cursor.execute(f"insert into numbers values ({it})")


def postgres() -> Store:
    programs = max(Path("/usr/lib/postgresql").glob("*/bin"))
    Path("/etc/passwd").write_text("postgres:x:999:999::/:/bin/sh\n")
    os.chown("/data", 999, 999)
    user = "/usr/bin/setpriv --reuid 999 --regid 999 --clear-groups"
    if not Path("/data/db").exists():
        subprocess.run(
            f"{user} {programs}/initdb -A trust --data-checksums --wal-segsize=1 /data/db".split(), check=True
        )
    settings = "-c unix_socket_directories= -c max_wal_size=4MB -c min_wal_size=2MB -c checkpoint_timeout=30s"
    driver = importlib.import_module("psycopg2")
    connection = serve(
        f"{user} {programs}/postgres -h 127.0.0.1 -D /data/db {settings}",
        lambda: driver.connect(host="127.0.0.1", user="postgres"),
    )
    connection.autocommit = True
    return sql(connection.cursor())


def mariadb() -> Store:
    settings = (
        "--user=root --skip-grant-tables --innodb-log-file-size=8M --innodb-buffer-pool-size=16M --tmpdir=/dev/shm"
    )
    driver = importlib.import_module("pymysql")
    connection = serve(
        f"/usr/sbin/mariadbd --no-defaults --datadir=/data --socket=/socket {settings}",
        lambda: driver.connect(unix_socket="/socket", user="root", autocommit=True),
    )
    return sql(connection.cursor(), "create database if not exists app", "use app")


def sqlite(synchronous: str) -> Store:
    connection = sqlite3.connect("/data/db", isolation_level=None)
    return sql(connection.cursor(), "pragma journal_mode=wal", f"pragma synchronous={synchronous}")


def redis() -> Store:
    def ask(command: str) -> list[str]:
        with socket.create_connection(("127.0.0.1", 6379)) as connection:
            connection.sendall(f"{command}\r\nquit\r\n".encode())
            answer = connection.makefile().read().split()
        assert answer[0][0] in ":*", answer
        return answer

    settings = "--appendonly yes --appendfsync always --auto-aof-rewrite-min-size 16k"
    stored = serve(f"/usr/bin/redis-server --dir /data {settings}", lambda: ask("smembers numbers"))
    return {int(it) for it in stored if it.isdigit()}, lambda number: ask(f"sadd numbers {number}")


def mapping() -> Store:
    file = os.open("/data/db", os.O_CREAT | os.O_RDWR)
    os.ftruncate(file, 8 << 20)
    pages = mmap.mmap(file, 0)
    slots = memoryview(pages).cast("q")
    free = (at for at, number in enumerate(slots) if number == 0)

    def commit(number: int) -> None:
        slots[next(free)] = number
        pages.flush()

    return set(slots), commit


def uploads() -> Store:
    def content(number: int) -> bytes:
        return f"{number}\n".encode() * 500

    def save(number: int) -> None:
        Path("/data/partial").write_bytes(content(number))
        Path("/data/partial").rename(f"/data/{number}.upload")

    files = Path("/data").glob("*.upload")
    return {int(it.stem) for it in files if it.read_bytes() == content(int(it.stem))}, save


KINDS: dict[str, Callable[[], Store]] = {
    "postgres": postgres,
    "mariadb": mariadb,
    "sqlite-full": lambda: sqlite("full"),
    "sqlite-normal": lambda: sqlite("normal"),
    "redis": redis,
    "mmap": mapping,
    "uploads": uploads,
}

stored, commit = KINDS[os.environ["KIND"]]()
log: TextIO
if "LEDGER" in os.environ:
    host, port = os.environ["LEDGER"].split(":")
    ledger = socket.create_connection((host, int(port)))
    ledger.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    earlier, log = ledger.makefile().readlines(), ledger.makefile("w")
    log.writelines(f"lost {line}" for line in earlier if int(line.split()[0]) not in stored)
else:
    acknowledged = Path("/shared/acknowledged")
    earlier, log = acknowledged.read_text().splitlines(keepends=True), acknowledged.open("a")
    with Path("/shared/lost").open("a") as lost:
        lost.writelines(line for line in earlier if int(line.split()[0]) not in stored)
while True:
    number = time.monotonic_ns()
    commit(number)
    print(number, os.environ["HOST"], socket.gethostname(), file=log, flush=True)
    time.sleep(0.03)
