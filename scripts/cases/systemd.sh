# Tests cgroup v2 under systemd in a virtual machine: systemd as a container's first process, the daemon in a container,
# slices and OOM kills. scripts/lib/systemd-guest has the steps.
# The Debian root, which is both the machine's and the container's, is created once.
. scripts/lib/machine.sh

need mmdebstrap mke2fs
build_daemon
disk=$work/files
rm -rf "$work/root" "$disk" "$work/disk"
mkdir -p "$disk"
[ -f "$work/debian.tar" ] || run scripts/lib/debian-rootfs --installed "$work/debian.tar" systemd

say "Debian with systemd, as an image and as the machine's disk"
tar -C "$disk" -xpf "$work/debian.tar" --exclude ./usr/share/doc --exclude ./usr/share/locale --exclude ./usr/share/man
# The first would wait for answers on a container's terminal, and the others would take over the machine's consoles.
chroot "$disk" systemctl -q mask systemd-firstboot.service getty.target console-getty.service serial-getty@ttyS0.service
tar -C "$disk" -cf "$work/image.tar" .
mv "$work/image.tar" "$disk/debian.tar"
add_program "$work/root" busybox
for applet in sh cat dd sleep true; do ln -s busybox "$work/root/bin/$applet"; done
tar -C "$work/root" -cf "$disk/box.tar" bin
cp "$STARLING_BIN" "$disk/usr/bin/starling"
cp scripts/lib/systemd-guest "$disk/"
cp scripts/lib/package/starling.service scripts/lib/package/*.socket "$disk/etc/systemd/system/"
cat >"$disk/etc/systemd/system/story.service" <<'UNIT'
[Unit]
Wants=basic.target
SuccessAction=poweroff-immediate
FailureAction=poweroff-immediate
[Service]
Type=oneshot
ExecStart=/systemd-guest
StandardOutput=tty
TTYPath=/dev/ttyS0
UNIT
echo docker:x:900: >>"$disk/etc/group"
run mke2fs -q -t ext4 -d "$disk" "$work/disk" 2G
rm -rf "$disk"

say "the machine"
add_modules "$work/root" virtio_pci virtio_blk ext4 overlay bridge veth nf_conntrack_netlink nft_ct nft_nat nft_chain_nat nft_masq \
    nft_numgen nft_fib_inet nft_reject_inet
boot_from_disk "$work/root" "/lib/systemd/systemd --unit story.service"
# The disk has no apparmor_parser. scripts/slow host covers AppArmor.
console="$console apparmor=0 systemd.show_status=0"
try_machine "$work" -drive "file=$work/disk,format=raw,if=virtio,cache=unsafe"
rm "$work/disk"
