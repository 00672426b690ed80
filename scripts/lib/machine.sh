# Virtual machines with Debian's kernel: sourced by the cases that try something on one. Their processor is
# emulated, so they are slow. `kernel` is the file to boot, `release` its version.
# `kernel_root` may name a directory with an unpacked kernel, instead of the installed one or else the gate's.
# With `arm64_root`, such a directory for arm64, the machine is an arm64 without AppArmor.

need cpio busybox modprobe
if [ -n "${arm64_root:-}" ]; then
    qemu="qemu-system-aarch64 -M virt -cpu neoverse-n1" console="console=ttyAMA0 apparmor=0"
else
    qemu="qemu-system-x86_64 -M q35 -cpu max" console=console=ttyS0
fi
need "${qemu%% *}"
kernel_root=${arm64_root:-${kernel_root:-}}
if [ -z "$kernel_root" ] && ! ls /boot/vmlinuz-*cloud* >/dev/null 2>&1; then
    install_test_kernel
    kernel_root=$target/kernel
fi
kernel=$(printf '%s\n' "$kernel_root"/boot/vmlinuz-*cloud* | tail -n 1)
[ -f "$kernel" ] || lacks virtual-machine "there is no kernel for it: apt-get install linux-image-cloud-amd64"
release=${kernel##*/vmlinuz-}
# Cases may change these before try_machine.
hardware="-accel tcg,thread=multi -smp 2 -m 3000" machine_seconds=900

# add_modules ROOT MODULE...: with what they need, in ROOT/modules, named in the order in which they have to be loaded.
add_modules() {
    into=$1/modules
    shift
    mkdir -p "$into"
    for module in "$@"; do
        modprobe -d "${kernel_root:-/}" -S "$release" --show-depends "$module" | sed -n 's/^insmod \([^ ]*\).*/\1/p'
    done | while read -r file; do
        # shellcheck disable=SC2144 # at most one file matches
        [ -e "$into/"*"-${file##*/}" ] || cp "$file" "$into/$(date +%s%N)-${file##*/}"
    done
}

# add_program ROOT PROGRAM: with its libraries, in ROOT/bin.
add_program() {
    program=$(PATH=$PATH:/usr/sbin command -v "$2")
    mkdir -p "$1/bin"
    cp "$program" "$1/bin/"
    is_static "$program" || for library in $(ldd "$program" | grep -o '/[^ ]*'); do
        mkdir -p "$1${library%/*}"
        cp "$library" "$1$library"
    done
}

# archive DIRECTORY: packs it as an initramfs.
archive() { (cd "$1" && find . | cpio -o -H newc --quiet | gzip -1); }

# boot_from_disk ROOT COMMAND: writes ROOT/init, which loads the modules, makes the first disk the root, and runs COMMAND there.
boot_from_disk() {
    cat >"$1/init" <<INIT
#!/bin/busybox sh
busybox mkdir -p /dev /new
busybox mount -t devtmpfs dev /dev
for module in /modules/*; do busybox insmod "\$module"; done
busybox mount -t ext4 /dev/vda /new
exec busybox switch_root /new $2
INIT
    chmod 755 "$1/init"
}

# try_machine DIRECTORY [OPTION OF QEMU]...: boots DIRECTORY/root, whose init must print ALL-IS-WELL.
try_machine() {
    machine=$1
    shift
    archive "$machine/root" >"$machine/initrd"
    # Without --foreground, Ctrl-C would not reach QEMU.
    # shellcheck disable=SC2086 # words on purpose
    timeout --foreground -k 5 "$machine_seconds" $qemu $hardware -nodefaults -no-reboot -display none \
        -serial stdio -monitor none -nic none "$@" -kernel "$kernel" -initrd "$machine/initrd" \
        -append "$console quiet panic=-1 mitigations=off" </dev/null 2>&1 | tee "$machine/console"
    grep -q '^ALL-IS-WELL' "$machine/console" || die "a test failed, or the machine did: see $machine/console"
}

# try_with_our_programs COMMAND MODULE...: runs a command, which has no single quotes, in a machine that reads this one's programs.
# It has STARLING_BIN, if that is set, at /starling.
try_with_our_programs() {
    server=$(PATH=$PATH:/usr/lib/qemu command -v virtiofsd) || lacks virtiofsd "it needs the virtiofsd of Debian 12's qemu-system-common"
    root=$work/root guest_command=$1
    shift
    rm -rf "$root" "$work/disk"
    add_program "$root" busybox
    add_modules "$root" virtio_pci virtio_blk virtiofs ext4 "$@"
    [ -z "${STARLING_BIN:-}" ] || cp "$STARLING_BIN" "$root/starling"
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
cp /starling . 2>/dev/null
echo 1 >proc/sys/kernel/printk
exec </dev/null >/dev/ttyS0 2>&1
export PATH=/usr/sbin:/usr/bin
exec /bin/switch_root /new /bin/sh -c '$guest_command && echo ALL-IS-WELL; busybox poweroff -f'
GUEST
    chmod 755 "$root/init"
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
}
