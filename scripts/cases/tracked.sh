# Measures the second backup of four files that each had one write of 8 KiB, at each size; the default is 200 and 2000 MB.
# The CPU time is that of the daemon and its children. /var/tmp needs four times the largest size.

need busybox python3 restic
make_scratch
start_host
export RESTIC_PASSWORD_FILE="$scratch/passphrase" RESTIC_CACHE_DIR="$scratch/cache"
echo 'only for this measurement' >"$scratch/passphrase"
mkdir "$scratch/starling"
starling backup set "$scratch/starling" --passphrase-file "$scratch/passphrase" >/dev/null
tar -C / -ch bin/busybox | starling import - busybox >/dev/null
daemon=$(pgrep -of "^[^ ]* daemon --data-root $host/data")
cpu_time() { awk '{ print ($14 + $15 + $16 + $17) * 10 }' "/proc/$daemon/stat"; }
# shellcheck disable=SC2016 # for the container's shell
write='for file in /data/*; do busybox dd if=/dev/urandom of=$file bs=8k count=1 seek=$((RANDOM % 1000)) conv=notrunc,fsync 2>/dev/null; done'

[ $# -gt 0 ] || set -- 200 2000
for size; do
    for label in keep-last=3,track=writes keep-last=3; do
        name=v$size-${#label}
        starling volume create "$name" >/dev/null
        # Hexadecimal text compresses to a half, as many databases do.
        python3 -c 'import os, sys
for name in "abcd":
    with open(f"{sys.argv[1]}/{name}", "w") as file:
        file.writelines(os.urandom(125_000).hex() for _ in range(int(sys.argv[2])))' "$host/data/volumes/$name/_data" "$size"
        starling run -d --init --name "$name" -l "starling.backup=$label" -v "$name:/data" busybox busybox sleep 100000 >/dev/null
        starling volume backup create "$name" >/dev/null 2>&1 || die "the first backup has failed"
        for _ in 1 2 3; do
            starling exec "$name" busybox sh -c "$write"
            start=$(date +%s%3N) cpu=$(cpu_time)
            said=$(starling volume backup create "$name" 2>/dev/null)
            printf '%6d MB %-25s %6d ms, %6d ms of CPU: %s\n' "$size" "$label" $(($(date +%s%3N) - start)) $(($(cpu_time) - cpu)) "$said"
        done
        [ "$label" = keep-last=3 ] || starling rm -f "$name" >/dev/null
    done
    export RESTIC_REPOSITORY="$scratch/restic-$size"
    restic init >/dev/null
    restic backup "$host/data/volumes/$name/_data" >/dev/null
    starling exec "$name" busybox sh -c "$write"
    start=$(date +%s%3N)
    restic backup "$host/data/volumes/$name/_data" >/dev/null
    printf '%6d MB %-25s %6d ms\n' "$size" restic $(($(date +%s%3N) - start))
    starling rm -f "$name" >/dev/null
done
