"""Changes the files in /data in all the ways that a program can, and checks that a copy has the bytes of one moment.

    random-writes.py write                  notes the real bytes in /shared, and then takes steps that a seed decides
    random-writes.py check SHARED COPY      repeats those steps on the noted bytes, up to the step that COPY names
"""

import ctypes
import mmap
import os
import pickle
import random
import sys
import time

MIB = 1 << 20
PAGE = 4096
# These stay, and most of their blocks do not change between two backups.
LARGE = {"large": 24 * MIB, "mapped": 8 * MIB}
# Most of the directories do not change between two passes of a snapshot.
DIRECTORIES = [f"{top}/{name}" for top in "abc" for name in "de"]
FILES = ["one", "two"]
SMALL = [f"{directory}/{name}" for directory in DIRECTORIES for name in FILES]
PUNCH_HOLE = 3
AT_FDCWD, RENAME_EXCHANGE = -100, 2


def read(directory):
    """The files by name. Hard links share one object."""
    files, by_inode = {}, {}
    for name in [*LARGE, *SMALL]:
        if os.path.exists(path := f"{directory}/{name}"):
            with open(path, "rb") as file:
                files[name] = by_inode.setdefault(os.stat(path).st_ino, bytearray(file.read()))
    return files


def choose(dice, files):
    """The next step: its kind, the file, and the arguments."""
    name, other = dice.sample(SMALL, 2)
    kind = dice.choice(["store", "direct", "write", "write", "write", "punch", "truncate", "remove", "rename", "link"])
    if dice.random() < 0.03:
        return "exchange", *dice.sample(DIRECTORIES, 2)
    if kind == "store":
        return kind, "mapped", dice.randrange(LARGE["mapped"]), dice.randbytes(1)
    if kind in ("direct", "write", "punch") and dice.random() < 0.3:
        name = "large"
    if name not in files:
        return "create", name
    offset = dice.randrange(LARGE["large"] - MIB if name == "large" else MIB)
    length = dice.choice([1, 100, 2 * PAGE, 200_000])
    if kind == "direct":
        return kind, name, offset // PAGE * PAGE, dice.randbytes(PAGE)
    if kind == "write":
        return kind, name, offset, dice.randbytes(length)
    if kind in ("punch", "truncate"):
        return kind, name, offset, length
    if kind == "remove" or files.get(other) is files[name] or (kind == "link" and other in files):
        return "remove", name
    return kind, name, other


def predict(files, step):
    match step:
        case "store" | "direct" | "write", name, offset, data:
            files[name].extend(bytes(max(0, offset - len(files[name]))))
            files[name][offset : offset + len(data)] = data
        case "punch", name, offset, length:
            files[name][offset : offset + length] = bytes(len(files[name][offset : offset + length]))
        case "truncate", name, size, _:
            files[name][:] = files[name][:size].ljust(size, b"\0")
        case "create", name:
            files[name] = bytearray()
        case "remove", name:
            del files[name]
        case "rename", name, other:
            files[other] = files.pop(name)
        case "link", name, other:
            files[other] = files[name]
        case "exchange", one, other:
            paths = [(f"{old}/{name}", f"{new}/{name}") for old, new in [(one, other), (other, one)] for name in FILES]
            files.update({new: files.pop(old) for old, new in paths if old in files})


def take(step, mapped):
    match step:
        case "store", _, offset, data:
            mapped[offset] = data[0]
        case "direct" | "write", name, offset, data:
            descriptor = os.open(name, os.O_WRONLY | (os.O_DIRECT if step[0] == "direct" else 0))
            with mmap.mmap(-1, len(data)) as aligned:
                aligned.write(data)
                assert os.pwrite(descriptor, aligned, offset) == len(data)
            os.close(descriptor)
        case "punch", name, offset, length:
            with open(name, "r+b") as file:
                span = ctypes.c_long(offset), ctypes.c_long(length)
                assert ctypes.CDLL(None).fallocate(file.fileno(), PUNCH_HOLE, *span) == 0
        case "truncate", name, size, _:
            os.truncate(name, size)
        case "create", name:
            open(name, "x").close()
        case "remove", name:
            os.remove(name)
        case "rename", name, other:
            os.rename(name, other)
        case "link", name, other:
            os.link(name, other)
        case "exchange", one, other:
            assert ctypes.CDLL(None).renameat2(AT_FDCWD, one.encode(), AT_FDCWD, other.encode(), RENAME_EXCHANGE) == 0


def write():
    os.chdir("/data")
    for directory in DIRECTORIES:
        os.makedirs(directory, exist_ok=True)
    for name, size in LARGE.items():
        with open(name, "ab") as file:
            file.write(os.urandom(size - file.tell()))
    files, seed = read("."), random.getrandbits(48)
    with open(f"/shared/{seed}", "wb") as noted:
        pickle.dump(files, noted)
    dice, counter = random.Random(seed), os.open("step", os.O_RDWR | os.O_CREAT)
    mapped = mmap.mmap(os.open("mapped", os.O_RDWR), 0)
    for number in range(sys.maxsize):
        step = choose(dice, files)
        os.pwrite(counter, f"{seed:20} {number:20}".encode(), 0)
        take(step, mapped)
        predict(files, step)
        if number % 100 == 0:
            with open("/shared/progress", "a") as progress:
                print(seed, file=progress)
        time.sleep(0.005)


def is_between(found, before, after):
    """Whether each byte is the old or the new one. A large write reaches the file in parts."""
    if found in (before, after):
        return True
    if None in (found, before, after) or not min(len(before), len(after)) <= len(found) <= max(len(before), len(after)):
        return False
    before, after = (data.ljust(len(found), b"\0") for data in (before, after))
    return all(byte in known for byte, *known in zip(found, before, after, strict=False))


def check(shared, copy):
    with open(f"{copy}/step") as counter:
        seed, count = map(int, counter.read().split())
    with open(f"{shared}/{seed}", "rb") as noted:
        files, dice = pickle.load(noted), random.Random(seed)
    for _ in range(count):
        predict(files, choose(dice, files))
    before = {name: bytes(data) for name, data in files.items()}
    predict(files, last := choose(dice, files))
    found = read(copy)
    wrong = [name for name in [*LARGE, *SMALL] if not is_between(found.get(name), before.get(name), files.get(name))]
    sys.exit(f"{wrong} differ at step {count} of seed {seed}, a {last[0]} of {last[1]}" if wrong else 0)


{"write": write, "check": check}[sys.argv[1]](*sys.argv[2:])
