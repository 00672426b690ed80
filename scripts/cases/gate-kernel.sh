# Runs the test for a forgotten exit on Debian's kernel, which has the `queue` of nftables. Others only have the target of
# iptables. The hosts are namespaces in one virtual machine, which reads this machine's programs.
. scripts/lib/machine.sh

need ip nft busybox cc
build_daemon
compile build_host_tests swarm
tests=$(sed -n '/cluster-tests/s,.*"executable":"\([^"]*/deps/swarm-[^"]*\)".*,\1,p' "$work/build.json")

try_with_our_programs "cd \"$PWD/cluster-tests\" && NEXTEST=1 STARLING_BIN=/starling \"$tests\" --nocapture --test-threads 1 output_commit::exits" \
    overlay bridge veth vxlan fuse tcp_diag nf_conntrack_netlink nft_ct nft_nat nft_chain_nat nft_masq nft_numgen nft_fib_inet nft_reject_inet \
    nft_queue nfnetlink_queue
