# Runs `distant-drill` on Debian's kernel, which has WireGuard. The three hosts are namespaces in one virtual machine, which
# reads this machine's programs. Its processor is emulated, so no time is checked.
# Arguments are parts of the tests' names.
. scripts/lib/machine.sh

need ip nft curl postgres python3 python3-psycopg2 mke2fs wirefilter vde_plug
[ $# -gt 0 ] || set -- power_cut_of_the_leader
build_daemon
compile build_host_tests swarm
tests=$(sed -n '/cluster-tests/s,.*"executable":"\([^"]*/deps/swarm-[^"]*\)".*,\1,p' "$work/build.json")

for filter; do "$tests" --list "$filter" | grep -q ': test$' || die "no test matches $filter"; done
try_with_our_programs "ip link add probe type wireguard && cd \"$PWD/cluster-tests\" &&
    NEXTEST=1 STARLING_DISTANCE=1 STARLING_BIN=/starling \"$tests\" --include-ignored --nocapture --test-threads 1 $*" \
    overlay bridge veth vxlan tun wireguard tcp_diag nf_conntrack_netlink nft_ct nft_nat nft_chain_nat nft_masq nft_numgen nft_fib_inet nft_reject_inet
