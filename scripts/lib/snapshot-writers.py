"""The writers of scripts/slow snapshots, which move amounts between accounts in /data, and the checks of their sums.

    snapshot-writers.py write|check sqlite|mmap
"""

import mmap
import os
import random
import sqlite3
import sys

ROWS = 200_000
MAPPED_BYTES = 32 << 20


def write_sqlite():
    database = sqlite3.connect("accounts.db")
    database.execute("pragma synchronous = off")
    database.execute("create table accounts (id integer primary key, balance integer, filler blob)")
    with database:
        database.executemany("insert into accounts values (?, 0, randomblob(200))", ((n,) for n in range(ROWS)))
    while True:
        yield
        amount = random.randrange(1, 1000)
        with database:
            for change in amount, -amount:
                database.execute("update accounts set balance = balance + ? where id = ?", (change, random.randrange(ROWS)))


def check_sqlite():
    database = sqlite3.connect("accounts.db")
    is_intact = database.execute("pragma integrity_check").fetchall() == [("ok",)]
    return is_intact and database.execute("select sum(balance), count(*) from accounts").fetchone() == (0, ROWS)


def mapped(name):
    descriptor = os.open(name, os.O_RDWR | os.O_CREAT)
    os.ftruncate(descriptor, MAPPED_BYTES)
    return memoryview(mmap.mmap(descriptor, 0)).cast("q")


def write_mmap():
    """Its pages stay dirty, so most writes change no time of the files."""
    credits, debits = mapped("credits"), mapped("debits")
    while True:
        credits[random.randrange(len(credits))] += 1
        debits[random.randrange(len(debits))] += 1
        yield


def check_mmap():
    credits, debits = sum(mapped("credits")), sum(mapped("debits"))
    # The writer may be between its two steps.
    return debits > 0 and credits - debits in (0, 1)


os.chdir("/data")
action, kind = sys.argv[1:]
if action == "check":
    sys.exit(0 if {"sqlite": check_sqlite, "mmap": check_mmap}[kind]() else "the sum is wrong")
steps = {"sqlite": write_sqlite, "mmap": write_mmap}[kind]()
next(steps)
open("ready", "w").close()
for _ in steps:
    pass
