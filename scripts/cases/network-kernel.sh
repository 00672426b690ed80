# Runs the tests of networks in a virtual machine with Debian's kernel: an older one than most of us have, with SCTP and
# WireGuard, which others lack.
# Arguments are parts of the tests' names.
. scripts/lib/machine.sh

need ip bridge nft
rm -rf "$work"
mkdir -p "$work/root"
compile_with_clippy
# shellcheck disable=SC2086 # words on purpose
compile run cargo test --locked -p network $same_features --lib --no-run --message-format json-render-diagnostics >"$work/build.json"
tests=$(sed -n 's,.*"executable":"\([^"]*/deps/network-[^"]*\)".*,\1,p' "$work/build.json")
[ -n "$tests" ] || die "the tests were not built"
for filter; do "$tests" --list "$filter" | grep -q ': test$' || die "no test matches $filter"; done

say "a machine with Linux $release"
for program in busybox ip bridge nft; do add_program "$work/root" "$program"; done
cp "$tests" "$work/root/bin/tests"
add_modules "$work/root" bridge veth vxlan tun wireguard sctp tcp_diag nf_conntrack_netlink nft_ct nft_nat nft_chain_nat nft_masq \
    nft_numgen nft_fib_inet nft_reject_inet nft_queue nfnetlink_queue
cat >"$work/root/init" <<GUEST
#!/bin/busybox sh
/bin/busybox mkdir -p /proc /sys /dev /tmp /run
/bin/busybox --install /bin 2>/dev/null
export PATH=/bin
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
mount -t tmpfs tmp /tmp
for module in /modules/*; do insmod "\$module"; done
echo 1 >/proc/sys/kernel/printk
exec </dev/null >/dev/ttyS0 2>&1
ip link set lo up
tests --test-threads 2 $* && echo ALL-IS-WELL
poweroff -f
GUEST
chmod 755 "$work/root/init"
try_machine "$work"
