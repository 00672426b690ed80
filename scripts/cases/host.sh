# Uses the package on a real host: a virtual machine with Debian, systemd, cgroup v2 and AppArmor, once with ufw and once with
# firewalld. scripts/lib/host-guest has the steps: services, an upgrade, an NFS server that goes away, a reboot.
# It installs the older package first, or else the same one, and upgrades it. STARLING_FIREWALLS names one firewall alone.
# The Debian root is created once.

if [ $# = 0 ]; then
    build_package
    set -- "$deb"
fi
for package; do [ -f "$package" ] || die "there is no file $package: scripts/package makes a package"; done
need mmdebstrap mke2fs qemu-system-x86_64
root=$work/root

if [ ! -d "$root" ]; then
    say "a clean Debian"
    run scripts/lib/debian-rootfs --installed "$work/root.tar" systemd systemd-sysv udev dbus linux-image-cloud-amd64 apparmor \
        ufw firewalld nfs-kernel-server iproute2 procps curl busybox-static
    rm -rf "$root.new"
    mkdir "$root.new"
    tar -C "$root.new" --xattrs -xpf "$work/root.tar"
    rm "$work/root.tar"
    mv "$root.new" "$root"
fi
cp "$1" "$root/new.deb"
cp "${2:-$1}" "$root/old.deb"
cp scripts/lib/host-guest "$root/host-guest"
echo host >"$root/etc/hostname"
echo '/dev/vda / ext4 defaults 0 0' >"$root/etc/fstab"
cat >"$root/etc/systemd/system/story.service" <<'UNIT'
[Unit]
After=multi-user.target
SuccessAction=reboot
FailureAction=poweroff
[Service]
Type=oneshot
ExecStart=/host-guest
StandardOutput=tty
TTYPath=/dev/ttyS0
[Install]
WantedBy=multi-user.target
UNIT
chroot "$root" sh -c 'systemctl -q enable story; systemctl -q disable firewalld nfs-server; systemctl -q mask serial-getty@ttyS0'

failed=
for firewall in ${STARLING_FIREWALLS:-ufw firewalld}; do
    say "with $firewall"
    rm -f "$work/disk"
    mke2fs -q -t ext4 -d "$root" "$work/disk" 6G
    timeout --foreground 1800 qemu-system-x86_64 -M q35 -accel tcg,thread=multi -cpu max -m 2000 -smp 2 -nodefaults -display none \
        -serial stdio -monitor none -nic none -drive "file=$work/disk,format=raw,if=virtio,cache=unsafe" \
        -kernel "$root"/boot/vmlinuz-* -initrd "$root"/boot/initrd.img-* \
        -append "root=/dev/vda rw console=ttyS0 quiet mitigations=off systemd.show_status=0 systemd.setenv=FIREWALL=$firewall" \
        </dev/null 2>&1 | tee "$work/$firewall.console"
    grep -q '^ALL-IS-WELL' "$work/$firewall.console" || failed="$failed $firewall"
done
rm -f "$work/disk"
[ -z "$failed" ] || die "a step failed with:$failed; the consoles are in $work"
say "all is well"
