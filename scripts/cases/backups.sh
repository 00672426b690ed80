# Measures a volume's first backup, its second after 100 writes of 4 KiB, and its restore, beside restic on the same files.
# The arguments default to 1000 MB and 20000 small files; /var/tmp needs five times the size. Starling's times include its
# snapshot, which copies the files that have changed recently: STARLING_SETTLE=N waits that many seconds first, by default 3.
# Last, the writes are tracked, and it measures the CPU time of a backup after one line is appended to a small file.

for size; do
    case $size in '' | *[!0-9]*) die "'$size' is not a number" ;; esac
done
need busybox python3 restic
make_scratch
start_host
export RESTIC_REPOSITORY="$scratch/restic" RESTIC_PASSWORD_FILE="$scratch/passphrase" RESTIC_CACHE_DIR="$scratch/cache"
echo 'only for this measurement' >"$scratch/passphrase"
mkdir "$scratch/starling"
starling backup set "$scratch/starling" --passphrase-file "$scratch/passphrase" >/dev/null
restic init >/dev/null
restic version
starling volume create data >/dev/null
volume=$host/data/volumes/data/_data

# Hexadecimal text compresses to a half, as many databases do.
python3 - "$volume" "${1:-1000}" "${2:-20000}" <<'PYTHON'
import os, sys
os.chdir(sys.argv[1])
with open("large", "w") as large:
    large.writelines(os.urandom(500_000).hex() for _ in range(int(sys.argv[2])))
for number in range(int(sys.argv[3])):
    os.makedirs(str(number // 100), exist_ok=True)
    with open(f"{number // 100}/{number}", "w") as small:
        small.write(os.urandom(2000).hex())
PYTHON
sleep "${STARLING_SETTLE:-3}"

measure() { # STEP PROGRAM ARGUMENT...
    step=$1
    shift
    sync
    start=$(date +%s%3N)
    "$@" >"$scratch/output" 2>&1 || die "'$*' failed: $(tail "$scratch/output")"
    sync
    printf '%-14s %-9s %7d ms   repository %6d MiB\n' "$step" "$1" $(($(date +%s%3N) - start)) "$(du -sm "$scratch/$1" | cut -f1)"
}
measure "first backup" starling volume backup create data
measure "first backup" restic backup "$volume"
python3 - "$volume/large" <<'PYTHON'
import os, random, sys
large = os.open(sys.argv[1], os.O_WRONLY)
for _ in range(100):
    os.pwrite(large, os.urandom(4096), random.randrange(os.fstat(large).st_size // 4096) * 4096)
PYTHON
measure "second backup" starling volume backup create data
measure "second backup" restic backup "$volume"
measure restore starling volume backup restore data --as restored
diff -r "$volume" "$host/data/volumes/restored/_data"
starling volume rm restored >/dev/null
measure restore restic restore latest --target "$scratch/restored"

tar -C / -ch bin/busybox | starling import - busybox >/dev/null
starling run -d --init --name db -l starling.backup=track=writes -v data:/data busybox busybox sleep 100000 >/dev/null
starling volume backup create data >/dev/null 2>&1
daemon=$(pgrep -of "^[^ ]* daemon --data-root $host/data")
milliseconds() { awk -v ticks="$(getconf CLK_TCK)" '{ print ($14 + $15 + $16 + $17) * 1000 / ticks }' "/proc/$1/stat"; }
cpu_of() { # PID PROGRAM ARGUMENT...
    pid=$1 before=$(milliseconds "$1")
    shift
    "$@" >"$scratch/output" 2>&1 || die "'$*' failed: $(tail "$scratch/output")"
    printf '%-14s %-9s %7d ms of CPU time\n' "one write" "$1" $(($(milliseconds "$pid") - before))
}
for _ in 1 2 3; do
    starling exec db busybox sh -c 'echo line >>/data/0/0'
    cpu_of "$daemon" starling volume backup create data
    cpu_of $$ restic backup "$volume"
done
