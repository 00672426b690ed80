# Compares what Docker and Starling prepare unasked on a host, in a container and in a volume. In scripts/lib/like-docker, `host` and
# `probe` print the facts, and `accepted` lists the differences that may stay. The facts stay in the case's directory.
# STARLING_BENCH_DOCKER names a directory with docker, docker-buildx, dockerd and its runtime, instead of those of Debian 13.

need attr busybox ip iptables nft
build_daemon
programs=$(realpath -m "${STARLING_BENCH_DOCKER:-$work/docker/bin}") lib=$PWD/scripts/lib/like-docker
if [ -z "${STARLING_BENCH_DOCKER:-}" ] && [ ! -d "$programs" ]; then
    need mmdebstrap patchelf
    compile run scripts/lib/unpack-docker "$work/docker" trixie
fi
make_scratch
cgroup=${scratch##*/}

# /data has a file of each kind, and attributes of its own.
make_image() (
    umask 022
    mkdir "$scratch/root"
    cd "$scratch/root"
    mkdir -p bin etc data/directory/inner data/sticky empty
    cp "$(command -v busybox)" "$(command -v getfattr)" "$lib/probe" bin/
    for name in $(busybox --list); do [ -e "bin/$name" ] || ln -s busybox "bin/$name"; done
    ldd bin/getfattr | grep -o '/[^ ]*' | xargs cp -L --parents -t .
    printf 'root:x:0:0::/root:/bin/sh\napp:x:1000:1001::/srv:/bin/sh\n' >etc/passwd
    printf 'root:x:0:\nwheel:x:10:root\nstaff:x:50:app\napp:x:1001:\n' >etc/group
    cd data
    for name in plain capable setuid linked acl directory/file; do echo text >"$name"; done
    ln linked directory/link
    ln -s plain symlink
    ln -s /nowhere dangling
    mkfifo fifo
    mknod device c 1 3
    truncate -s 4M sparse
    chown -hR 1000:50 . ../empty
    chmod 6755 setuid
    chmod 1777 sticky
    chmod 2775 . directory ../empty
    setfattr -n user.note -v text . plain directory
    # These are cap_net_raw=ep, and u::rwx,u:7:rx,g::rx,m::rwx,o::rx.
    setfattr -n security.capability -v 0x0100000200200000000000000000000000000000 capable
    acl=0x0200000001000700ffffffff020005000700000004000500ffffffff10000700ffffffff20000500ffffffff
    setfattr -n system.posix_acl_access -v $acl . acl directory
    setfattr -n system.posix_acl_default -v $acl . directory
    tar -C .. -cf "$scratch/image.tar" --xattrs --xattrs-include='*' --numeric-owner --mtime=@1000000000 .
)

remove_cgroups() { find /sys/fs/cgroup -depth -type d -path "*/$cgroup*" -delete; }

# All processes of a host end with its first one, which is the only child of unshare.
stop_boot() {
    [ -n "$booted" ] || return 0
    pkill -KILL -P "$booted"
    wait "$booted"
}

# boot ENGINE STAGE
boot() {
    say "$1: $2 boot"
    env -i --default-signal PATH="$programs:$PATH" STARLING_BIN="$STARLING_BIN" \
        unshare --net --mount --uts --ipc --pid --kill-child --mount-proc "$lib/host" "$1" "$2" "$scratch" "/$cgroup" \
        >>"$work/$1.facts" 3>>"$work/$1.log" &
    booted=$!
    wait "$booted" || { booted=''; die "the host of $1 failed: see $work/$1.log"; }
    booted=''
    remove_cgroups
}

booted=''
at_exit 'stop_boot; remove_cgroups'
make_image
for engine in docker starling; do
    rm -rf "$work/$engine.facts" "$work/$engine.log" "$scratch/host"
    boot "$engine" first
    boot "$engine" second
    LC_ALL=C sort -o "$work/$engine.facts" "$work/$engine.facts"
done

cd "$work"
LC_ALL=C comm -3 docker.facts starling.facts | sed 's/^\t/starling /; t; s/^/docker /' >differences
grep -v -e '^#' -e '^$' "$lib/accepted" >patterns
[ ! -e /sys/fs/cgroup/cgroup.controllers ] || sed -i /cgroup/d patterns
# A fact that differs in several places is printed once.
grep -vEf patterns differences | awk '{ place = $2; $2 = "only:"; places[$0] = places[$0] " " place }
    END { for (fact in places) print fact "  [" substr(places[fact], 2) "]" }' | sort -k 3 >faults
while read -r pattern; do
    grep -qE -- "$pattern" differences || echo "accepted, but no longer different: $pattern"
done <patterns >>faults
say "$(wc -l <docker.facts) facts of Docker, $(wc -l <starling.facts) of Starling, $(grep -cEf patterns differences) accepted differences"
[ ! -s faults ] || die "mend these, or explain them in scripts/lib/like-docker/accepted:
$(cat faults)"
