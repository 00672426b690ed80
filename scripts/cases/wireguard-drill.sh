# Runs `distant-drill` on Debian's kernel, which has WireGuard. The three hosts are namespaces in one virtual machine, which
# reads this machine's programs. Its processor is emulated, so no time is checked.
# Arguments are parts of the tests' names.
. scripts/lib/machine.sh

need ip nft curl postgres python3 python3-psycopg2 mke2fs wirefilter vde_plug
server=$(PATH=$PATH:/usr/lib/qemu command -v virtiofsd) || lacks virtiofsd "it needs the virtiofsd of Debian 12's qemu-system-common"
[ $# -gt 0 ] || set -- power_cut_of_the_leader
build_daemon
compile build_host_tests swarm
tests=$(sed -n '/cluster-tests/s,.*"executable":"\([^"]*/deps/swarm-[^"]*\)".*,\1,p' "$work/build.json")

root=$work/root
rm -rf "$root" "$work/disk"
add_program "$root" busybox
add_modules "$root" virtio_pci virtio_blk virtiofs ext4 overlay bridge veth vxlan tun wireguard tcp_diag nf_conntrack_netlink nft_ct \
    nft_nat nft_chain_nat nft_masq nft_numgen nft_fib_inet nft_reject_inet
cp "$STARLING_BIN" "$root/starling"
cat >"$root/init" <<GUEST
#!/bin/busybox sh
/bin/busybox --install -s /bin
mkdir -p /dev /new
mount -t devtmpfs dev /dev
for module in /modules/*; do insmod "\$module"; done
mount -t ext4 /dev/vda /new
cd /new
mkdir -p host proc sys dev run tmp var/tmp
mount -t virtiofs host host
for shared in /usr /etc "$PWD" "$target"; do mkdir -p "./\$shared"; mount --bind "host\$shared" "./\$shared"; done
ln -s usr/bin usr/sbin usr/lib usr/lib64 .
for place in proc:proc sysfs:sys devtmpfs:dev cgroup2:sys/fs/cgroup; do mount -t "\${place%:*}" none "\${place#*:}"; done
cp /starling .
echo 1 >proc/sys/kernel/printk
exec </dev/null >/dev/ttyS0 2>&1
export PATH=/usr/sbin:/usr/bin NEXTEST=1 STARLING_DISTANCE=1 STARLING_BIN=/starling
exec /bin/switch_root /new /bin/sh -c 'ip link add probe type wireguard && cd "$PWD/cluster-tests" &&
    "$tests" --include-ignored --nocapture --test-threads 1 $* && echo ALL-IS-WELL; busybox poweroff -f'
GUEST
chmod 755 "$root/init"
for filter; do "$tests" --list "$filter" | grep -q ': test$' || die "no test matches $filter"; done
run mke2fs -q -t ext4 "$work/disk" 4G

# The server sees only these directories, cannot write to them, and ends with the machine.
mkdir -p "$work/shared"
# shellcheck disable=SC2016 # the inner shell's variables
unshare --mount sh -ec 'server=$1 work=$2; shift 2
    for shared; do mkdir -p "$work/shared$shared"; mount --bind -o ro "$shared" "$work/shared$shared"; done
    exec "$server" --socket-path="$work/socket" --rlimit-nofile="$(ulimit -Hn)" -o "source=$work/shared,cache=always,sandbox=chroot"' \
    sh "$server" "$work" /usr /etc "$PWD" "$target" &
machine_seconds=1800
# Without AVX, which is slow in the emulator.
try_machine "$work" -cpu Westmere \
    -drive "file=$work/disk,format=raw,if=virtio,cache=unsafe" -chardev "socket,id=host,path=$work/socket" \
    -device vhost-user-fs-pci,chardev=host,tag=host -object memory-backend-memfd,id=memory,size=3000M,share=on -numa node,memdev=memory
