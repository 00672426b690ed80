"""Makes the calls that databases rely on, and prints their results."""

import fcntl
import mmap
import os
import socket
import struct
from collections.abc import Callable


def show(name: str, call: Callable[[], object]) -> None:
    try:
        print(name, call(), flush=True)
    except OSError as error:
        print(name, error.strerror, flush=True)


def as_user(name: str, call: Callable[[], object]) -> None:
    if os.fork() == 0:
        os.setgroups([])
        os.setgid(1000)
        os.setuid(1000)
        show(name, call)
        os._exit(0)
    os.wait()


def opened(name: str, flags: int = 0) -> int:
    return os.open(name, os.O_CREAT | os.O_RDWR | flags, 0o666)


def mode(name: str) -> object:
    return oct(os.stat(name).st_mode), os.stat(name).st_uid, os.stat(name).st_gid


os.umask(0o022)
file = opened("file")
os.chmod("file", 0o666)
fcntl.lockf(file, fcntl.LOCK_EX, 10)
fcntl.flock(file, fcntl.LOCK_EX)
as_user("locked range", lambda: fcntl.lockf(opened("file"), fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 5))
as_user("free range", lambda: fcntl.lockf(opened("file"), fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 10))
as_user("locked file", lambda: fcntl.flock(opened("file"), fcntl.LOCK_SH | fcntl.LOCK_NB))

os.posix_fallocate(file, 0, 16384)
mapped = mmap.mmap(file, 16384)
as_user("mapped write", lambda: mapped.write(b"mapped"))
os.pwrite(file, b"written", 4090)
page = mmap.mmap(-1, 4096)
page.write(b"direct")
show("direct write", lambda: os.pwrite(opened("file", os.O_DIRECT | os.O_DSYNC), page, 8192))
show("direct read", lambda: (os.preadv(opened("file", os.O_DIRECT), [page], 0), page[:6]))
show("all agree", lambda: (os.pread(file, 6, 0), mapped[4090:4097], mapped[8192:8198]))
mapped.flush()

os.link("file", "link")
os.rename("file", "moved")
show("hard link", lambda: (os.stat("link").st_nlink, os.path.samefile("link", "moved")))
deleted = opened("deleted")
os.unlink("deleted")
# More than the server keeps open.
for number in range(700):
    os.close(opened(f"other{number}"))
os.write(deleted, b"still here")
os.fsync(deleted)
os.posix_fadvise(deleted, 0, 0, os.POSIX_FADV_DONTNEED)
show("deleted", lambda: (os.pread(deleted, 20, 0), os.fstat(deleted).st_nlink, len(os.listdir())))

show("replace attribute", lambda: os.setxattr("link", "user.a", b"1", os.XATTR_REPLACE))
os.setxattr("link", "user.a", b"1")
show("create attribute", lambda: os.setxattr("link", "user.a", b"2", os.XATTR_CREATE))
os.setxattr("link", "security.capability", struct.pack("<5I", 0x2000001, 1024, 0, 0, 0))
os.chmod("link", 0o6777)
as_user("write", lambda: os.write(opened("link"), b"x"))
show("privileges are dropped", lambda: (mode("link"), os.listxattr("moved")))
changes: list[tuple[str, Callable[[], object]]] = [
    ("write", lambda: os.write(opened("link"), b"x")),
    ("allocation", lambda: os.posix_fallocate(opened("link"), 0, 20000)),
    ("truncation", lambda: os.truncate("link", 19000)),
]
for name, call in changes:
    os.setxattr("link", "security.capability", struct.pack("<5I", 0x2000001, 1024, 0, 0, 0))
    os.chmod("link", 0o6777)
    call()
    show(f"root's {name}", lambda: (mode("link"), os.listxattr("moved")))
os.chown("link", -1, -1)
show("root's chown", lambda: mode("link"))

os.mkdir("team", 0o700)
os.chown("team", 0, 50)
os.chmod("team", 0o2700)
as_user("closed", lambda: os.mkdir("team/own"))
entries = [(1, 7, -1), (2, 7, 1000), (4, 5, -1), (16, 7, -1), (32, 0, -1)]
acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)
for kind in "access", "default":
    os.setxattr("team", f"system.posix_acl_{kind}", acl)
as_user("opened by an ACL", lambda: os.mkdir("team/own"))
show("inherited", lambda: (mode("team/own"), sorted(os.listxattr("team/own"))))

listener = socket.socket(socket.AF_UNIX)
listener.bind("socket")
listener.listen()
show("socket", lambda: socket.socket(socket.AF_UNIX).connect("socket"))
os.utime("other0", ns=(-1, -1_500_000_000))
show("before 1970", lambda: os.stat("other0").st_mtime_ns)
