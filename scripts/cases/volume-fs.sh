# The volumes' FUSE server without a daemon, for the cases `volume-fs` of scripts/slow and scripts/bench, and `volume-fs-soak`.
#   STARLING_VOLUME_FS   the program starling-volume-fs, instead of a release build
#   STARLING_ROUNDS      the measurements of each kind, default 3

need postgres python3 mkfs.ext4
make_scratch
chmod 755 "$scratch"
[ -n "${STARLING_VOLUME_FS:-}" ] || compile run cargo build --release --locked --workspace --bin starling-volume-fs
cp "${STARLING_VOLUME_FS:-$(built release starling-volume-fs)}" "$scratch/server"
postgres=$(dirname "$(printf '%s\n' /usr/lib/postgresql/*/bin/postgres | tail -n 1)")
fs_tools=$(cargo_target_dir)/tools/fs

# serve NAME [MODE]  Mounts a new volume at $scratch/NAME/mount. With a mode, it has a standby.
serve() {
    mkdir -p "$scratch/$1/content" "$scratch/$1/standby"
    "$scratch/server" "$scratch/$1" "$scratch/$1/content" ${2:+"$2" "$scratch/$1/standby"} >"$work/$1.log" &
    at_exit "umount -fl '$scratch/$1/mount'"
    timeout 60 sh -c 'until mountpoint -q "$0"; do sleep 0.1; done; sync "$0"' "$scratch/$1/mount"
}

as_postgres() { (cd / && PATH=$postgres:$PATH setpriv --reuid postgres --regid postgres --clear-groups "$@"); }

# start_postgres DIRECTORY SCALE  It listens only on a socket there.
start_postgres() {
    install -d -o postgres "$1"
    as_postgres initdb -N -A trust "$1" >/dev/null
    as_postgres pg_ctl -D "$1" -l "$1/log" -o "-h '' -k $1 -c max_wal_size=256MB" -s start
    at_exit "as_postgres pg_ctl -D '$1' -m immediate -t 5 -s stop"
    as_postgres pgbench -h "$1" -qi -s "$2" postgres 2>/dev/null
}

check_volume_fs() {
    [ -x "$fs_tools/bin/pjdfstest" ] || compile run cargo install --debug --root "$fs_tools" pjdfstest@0.2.2
    [ -x "$fs_tools/bin/fsx" ] || compile run cargo install --root "$fs_tools" fsx@0.3.2
    truncate -s 1G "$scratch/disk"
    mkfs.ext4 -q "$scratch/disk"
    mkdir "$scratch/ext4"
    mount -o loop "$scratch/disk" "$scratch/ext4"
    at_exit "umount -l '$scratch/ext4'"
    serve ext4 commit
    mkdir "$scratch/ext4/plain"
    printf '%s\n' '[features]' 'posix_fallocate = {}' 'rename_ctime = {}' 'utime_now = {}' 'utimensat = {}' \
        '[settings]' 'naptime = 0.03' '[dummy_auth]' 'entries = [["nobody", "nogroup"], ["daemon", "daemon"]]' >"$work/pjdfstest.toml"
    { echo '[weights]' && printf '%s = 1\n' close_open invalidate fsync fdatasync posix_fallocate punch_hole sendfile posix_fadvise copy_file_range; } >"$work/fsx.toml"
    seed=$(random_seed)
    for place in plain mount; do
        say "$place"
        "$fs_tools/bin/pjdfstest" -c "$work/pjdfstest.toml" -p "$scratch/ext4/$place" -s "$scratch" >"$work/$place.txt" 2>&1 || true
        grep '^Summary' "$work/$place.txt"
        # fsx never unmaps what it has read, which slows down each later operation. So it runs many short times.
        for offset in $(seq 0 5000 $((${1:-200000} - 1))); do
            run "$fs_tools/bin/fsx" -f "$work/fsx.toml" -P "$work" -N 5000 -S $((seed + offset)) "$scratch/ext4/$place/fsx"
        done
    done
    sync "$scratch/ext4/mount/fsx"
    run diff -r "$scratch/ext4/content" "$scratch/ext4/standby/content"
    run cmp "$scratch/ext4/plain/fsx" "$scratch/ext4/content/fsx"
    ! grep failed "$work/ext4.log" || die "the standby could not follow"
    # The C library does not know a FUSE file system's limit of links, so that test is skipped there.
    sed -i '/link_count_max\|LINK_MAX\|^Summary/d' "$work/plain.txt" "$work/mount.txt"
    run diff "$work/plain.txt" "$work/mount.txt"
}

measure_volume_fs() {
    mkdir -p "$scratch/plain/mount"
    serve served
    tar -C /usr -cf "$scratch/files.tar" include
    say "$(tar -tf "$scratch/files.tar" | wc -l) files, $(du -m "$scratch/files.tar" | cut -f1) MB"
    for place in plain served; do start_postgres "$scratch/$place/mount/db" 20; done
    rate() { as_postgres pgbench -h "$at/db" -nT 5 "$@" postgres | sed -n 's/^tps = \([0-9]*\).*/\1/p'; }
    # Otherwise the readers would write the pages that the last run has changed.
    settle() { as_postgres psql -qh "$at/db" -c vacuum -c checkpoint; }
    millis() { begun=$(date +%s%N) && "$@" >/dev/null && echo $((($(date +%s%N) - begun) / 1000000)); }
    echo 'place tps-1-client tps-8-clients tps-8-readers unpack-ms read-ms'
    for round in $(seq "${STARLING_ROUNDS:-3}"); do
        for place in plain served; do
            at=$scratch/$place/mount
            mkdir "$at/$round"
            sync
            echo "$place $(rate -c 1) $(rate -c 8) $(settle && rate -c 8 -S) $(millis tar -C "$at/$round" -xf "$scratch/files.tar")" \
                "$(millis find "$at/$round" "$at/$round" "$at/$round" -type f -exec cat {} +)"
        done
    done
}

# Under commits, and small and large files that come and go, the median of the server's memory in the last quarter exceeds
# that in the second by at most a tenth.
soak_volume_fs() {
    minutes=${1:-120}
    [ "$minutes" -ge 4 ] || die "give at least 4 minutes"
    serve soak commit
    standby=$! at=$scratch/soak/mount
    worker=$(pgrep -f "volume-server $scratch/soak .* worker")
    start_postgres "$at/db" 1
    kilobytes() { awk '/^RssAnon/ { print $2 }' "/proc/$1/status"; }
    for minute in $(seq "$minutes"); do
        cp -a /usr/include/linux "$at/$minute"
        dd if=/dev/zero of="$at/$minute/large" bs=1M count=16 status=none
        as_postgres pgbench -h "$at/db" -c 4 -R 20 -T 60 postgres >/dev/null 2>&1
        rm -r "${at:?}/$minute"
        echo "minute $minute: $(kilobytes "$worker") kB, $(find "/proc/$worker/fd" | wc -l) descriptors; standby $(kilobytes "$standby") kB"
        kilobytes "$worker" >>"$scratch/quarter.$(((4 * minute - 1) / minutes + 1))"
    done
    ! grep failed "$work/soak.log" || die "the standby could not follow"
    median() { sort -n "$scratch/quarter.$1" | awk '{ all[NR] = $1 } END { print all[int(NR / 2) + 1] }'; }
    echo "medians of the quarters: $(median 1) $(median 2) $(median 3) $(median 4) kB"
    [ "$(median 4)" -le $(($(median 2) * 11 / 10)) ] || die "the server's memory has grown"
}
