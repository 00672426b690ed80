"""The workloads of `scripts/bench sizes`, in the directory of a volume.

    steady-writer.py fill COUNT     creates so many files of 2 KiB
    steady-writer.py write COUNT    syncs a file 20 times a second and notes each time; with a count, it also rewrites five files a second
"""

import os
import random
import sys
import time

FILES_PER_DIRECTORY = 300


def rewrite(number):
    with open(f"{number // FILES_PER_DIRECTORY}/{number}", "wb") as file:
        file.write(os.urandom(2048))


def fill(count):
    for number in range(count):
        if number % FILES_PER_DIRECTORY == 0:
            os.mkdir(str(number // FILES_PER_DIRECTORY))
        rewrite(number)


def write(count):
    probe = os.open("probe", os.O_WRONLY | os.O_CREAT)
    for turn in range(sys.maxsize):
        if count and turn % 4 == 0:
            rewrite(random.randrange(count))
        os.pwrite(probe, b"x", 0)
        os.fdatasync(probe)
        with open("/shared/times", "a") as times:
            print(time.time(), file=times)
        time.sleep(0.05)


{"fill": fill, "write": write}[sys.argv[1]](int(sys.argv[2]))
