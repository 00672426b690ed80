# Cuts the power of a standby whose writer gets early answers. The writer syncs a log, and then a page that refers to it, as a
# database does. The standby's disk must never have a page beyond its log, or less than the writer has told.
# The primary is in the machine's memory, so only the standby has the slow disk.
. scripts/lib/machine.sh

cuts=${1:-10}
case $cuts in *[!0-9]* | "" | 0) die "the number of cuts must be at least 1" ;; esac
need mke2fs e2fsck debugfs
compile build_host_tests served
tests=$(sed -n 's,.*"executable":"\([^"]*/deps/served-[^"]*\)".*,\1,p' "$work/build.json")
server=$(built debug starling-volume-fs)

root=$work/root
rm -rf "$root"
add_program "$root" busybox
add_modules "$root" virtio_pci virtio_blk ext4 fuse
mkdir -p "$root${server%/*}"
run strip -o "$root$server" "$server"
run strip -o "$root/tests" "$tests"
cat >"$root/init" <<'GUEST'
#!/bin/busybox sh
/bin/busybox --install -s /bin
mkdir -p /dev /proc /sys /tmp /disk
for place in proc:proc sysfs:sys devtmpfs:dev tmpfs:tmp; do mount -t "${place%:*}" none "/${place#*:}"; done
for module in /modules/*; do insmod "$module"; done
mount -t ext4 /dev/vda /disk
STARLING_STANDBY=/disk /tests --ignored --nocapture writes_until_the_power_fails
poweroff -f
GUEST
chmod 755 "$root/init"
archive "$root" >"$work/initrd"

machine=
stop() { [ -z "$machine" ] || kill -9 "$machine" 2>/dev/null || true; }
at_exit stop
console=$work/console disk=$work/disk
for cut in $(seq "$cuts"); do
    rm -f "$disk"
    : >"$console"
    run mke2fs -q -t ext4 "$disk" 2G
    # shellcheck disable=SC2086 # words on purpose
    $qemu $hardware -nodefaults -no-reboot -display none -serial "file:$console" -monitor none -nic none \
        -drive "file=$disk,format=raw,if=virtio,throttling.bps-write=4000000" -kernel "$kernel" -initrd "$work/initrd" \
        -append "console=ttyS0 quiet panic=-1 mitigations=off" </dev/null &
    machine=$! end=$(($(date +%s) + 300))
    while [ "$(grep -c '^TOLD' "$console")" -lt 3 ]; do
        if ! kill -0 "$machine" 2>/dev/null || [ "$(date +%s)" -gt "$end" ]; then die "the writer does not run: see $console"; fi
        sleep 0.05
    done
    sleep "0.$(shuf -i 10-99 -n 1)"
    kill -9 "$machine"
    wait "$machine" 2>/dev/null || true
    machine=
    e2fsck -p -E journal_only "$disk" >/dev/null
    told=$(sed -n 's/^TOLD \([0-9]*\) .*/\1/p' "$console" | tail -n 1)
    page=$(debugfs -R 'cat /content/page' "$disk" 2>/dev/null | tr -d ' ')
    log=$(debugfs -R 'cat /content/log' "$disk" 2>/dev/null | tr -d ' \0' | awk '$0 != NR { exit } { last = NR } END { print last + 0 }')
    say "cut $cut: the writer has told $told, and the standby has the page of $page and the log up to $log"
    if [ "$told" -gt "$page" ] || [ "$page" -gt "$log" ]; then die "the primary never had that state after it told: see $disk"; fi
done
