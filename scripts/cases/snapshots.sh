# Snapshots of volumes under real writers, for the case `snapshots` of both scripts/slow and scripts/bench.
#   STARLING_FILE_SYSTEMS   default "ext4 xfs"; btrfs works too
#   STARLING_ROUNDS         exports of each kind, default 5
#   STARLING_MEGABYTES      the size of the database whose pause is measured, default 5000; /var/tmp needs up to five times that

file_systems=${STARLING_FILE_SYSTEMS:-ext4 xfs}
rounds=${STARLING_ROUNDS:-5}
need busybox postgres python3
for kind in $file_systems; do need "mkfs.$kind"; done
make_scratch
postgres=$(dirname "$(printf '%s\n' /usr/lib/postgresql/*/bin/postgres | tail -n 1)")
mkdir -p "$scratch/hosts" "$scratch/image/bin" "$scratch/image/etc"
at_exit "umount --lazy --quiet '$scratch/hosts'"
cp "$(command -v busybox)" "$scratch/image/bin/sh"
echo 'postgres:x:999:999::/:/bin/sh' >"$scratch/image/etc/passwd"
# The programs come from this machine.
binds="-v $PWD/scripts/lib/snapshot-writers.py:/writers.py:ro"
for path in /usr /lib /lib64; do [ ! -e $path ] || binds="$binds -v $path:$path:ro"; done

# within SECONDS COMMAND...: until it succeeds.
within() {
    limit=$(($(date +%s) + $1))
    shift
    until "$@" >/dev/null 2>&1; do
        [ "$(date +%s)" -lt "$limit" ] || die "'$*' does not succeed: $(tail "$host/daemon.log")"
        sleep 0.2
    done
}
# container VOLUME OPTION... IMAGE COMMAND...
container() {
    volume=$1
    shift
    # shellcheck disable=SC2086
    starling run --network none --shm-size 256m $binds -v "$volume:/data" -e "PATH=$postgres:/usr/bin:/bin" -e PGHOST=127.0.0.1 "$@"
}
remove() { starling rm -f "$1" >/dev/null && starling volume rm "$1" >/dev/null; }

start_on_disk() { # FILE-SYSTEM MEGABYTES
    truncate -s "$2M" "$scratch/disk"
    "mkfs.$1" -q "$scratch/disk" >/dev/null
    # Direct I/O avoids a second page cache, whose writeback would be part of each sync.
    device=$(losetup --find --show --direct-io=on "$scratch/disk")
    mount "$device" "$scratch/hosts" || { losetup --detach "$device"; lacks "$1" "this kernel cannot mount it"; }
    # This takes effect at the unmount.
    losetup --detach "$device"
    export STARLING_HOSTS_DIR="$scratch/hosts"
    start_host
    tar -c -C "$scratch/image" . | starling import - base >/dev/null
}

# on_each_file_system FUNCTION
on_each_file_system() {
    for kind in $file_systems; do
        "$1" "$kind"
        stop_host
        umount --lazy "$scratch/hosts"
        rm "$scratch/disk"
    done
}

SERVE="postgres -D /data/db -k '' -c jit=off"
start_postgresql() { # SCALE
    container source --rm base chown 999 /data
    container source -d --name source -u 999 base /bin/sh -c "initdb -A trust --no-locale --data-checksums /data/db && exec $SERVE" >/dev/null
    within 60 starling exec source pg_isready
    starling exec source pgbench -i -q -s "$1" >/dev/null 2>&1
    starling exec source psql -qc checkpoint
    starling exec -d source pgbench -n -c 4 -T 86400
    sleep 5
}

check_postgresql() {
    container copy --rm -u 999 base /bin/sh -ec "
        rm -f /data/db/postmaster.pid
        pg_ctl -D /data/db -o \"-k ''\" -t 120 start >/dev/null
        psql -Atc 'select count(distinct sum) = 1 and count(sum) = 4 from (
            select sum(abalance) from pgbench_accounts union all select sum(bbalance) from pgbench_branches union all
            select sum(tbalance) from pgbench_tellers union all select sum(delta) from pgbench_history) as sums' | grep -qx t"
}

# Prints how many of the exports of a writer's volume fail its check.
count_bad() { # WRITER OPTION
    bad=0
    for _ in $(seq "$rounds"); do
        if ! starling volume export "$2" source -o "$scratch/export.tar" 2>"$scratch/said"; then
            # A file may shrink while it is read.
            [ "$2" = --live ] || die "$(cat "$scratch/said")"
            continue
        fi
        starling volume import --force copy "$scratch/export.tar" >/dev/null || die "the import failed"
        case $1 in
        postgresql) check_postgresql ;;
        *) container copy --rm base python3 /writers.py check "$1" ;;
        esac >"$scratch/said" 2>&1 || {
            bad=$((bad + 1))
            [ "$2" = --live ] || cat "$scratch/said" >&2
        }
    done
    echo "$bad"
}

pauses() { grep 'took a snapshot' "$host/daemon.log" | tail -n "$rounds" | sed 's/.*pause_ms[^0-9]*\([0-9]*\).*/\1/' | xargs; }

# Each export is imported again, and its sum is checked. Exports with --live must fail that check.
check_snapshots() { # FILE-SYSTEM
    start_on_disk "$1" 6000
    for writer in sqlite mmap postgresql; do
        if [ $writer = postgresql ]; then
            start_postgresql 10
            # Between two checkpoints, PostgreSQL's log repairs even a live copy.
            starling exec -d source /bin/sh -c 'while psql -qc checkpoint; do :; done'
        else
            container source -d --name source base python3 /writers.py write $writer >/dev/null
            within 120 starling exec source test -e /data/ready
        fi
        frozen=$(count_bad $writer --max-pause=1m)
        live=$(count_bad $writer --live)
        say "$1, $writer: $frozen of $rounds snapshots and $live live copies are inconsistent; pauses in ms: $(pauses)"
        [ "$frozen" = 0 ] || die "a snapshot is inconsistent"
        [ "$live" != 0 ] || die "no live copy is inconsistent, so the check proves nothing"
        remove source
    done
}

measure_pauses() { # FILE-SYSTEM
    megabytes=${STARLING_MEGABYTES:-5000}
    start_on_disk "$1" $((megabytes * 3 + 5000))
    # Each unit of pgbench's scale takes 15 MB.
    start_postgresql $(((megabytes + 14) / 15))
    files=$(find "$host/data/volumes/source/_data" -type f | wc -l)
    for _ in $(seq "$rounds"); do
        { starling volume export --max-pause 5m source || echo >"$scratch/failed"; } | cat >/dev/null
        [ ! -e "$scratch/failed" ] || die "the export failed"
        within 300 sh -c "[ -z \"\$(ls '$host/data/trash')\" ]"
    done
    starling top source | grep -q pgbench || die "pgbench has ended"
    say "$1, $megabytes MB in $files files: pauses in ms: $(pauses)"
    remove source
}
