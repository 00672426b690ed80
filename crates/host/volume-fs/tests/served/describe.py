"""Prints the names, metadata and content of the tree in the current directory. Only times that were set count."""

import hashlib
import os
import stat

first_names: dict[int, str] = {}


def describe(path: str) -> None:
    found = os.lstat(path)
    facts: list[object] = [path, oct(found.st_mode), found.st_uid, found.st_gid, found.st_rdev]
    facts += [first_names.setdefault(found.st_ino, path), min(found.st_mtime, 1e9)]
    facts += [(name, os.getxattr(path, name)) for name in sorted(os.listxattr(path, follow_symlinks=False))]
    if stat.S_ISREG(found.st_mode):
        with open(path, "rb") as file:
            facts += [found.st_size, hashlib.sha256(file.read()).hexdigest()]
    elif stat.S_ISLNK(found.st_mode):
        facts.append(os.readlink(path))
    print(facts)
    if stat.S_ISDIR(found.st_mode):
        for name in sorted(os.listdir(path)):
            describe(f"{path}/{name}")


describe(".")
