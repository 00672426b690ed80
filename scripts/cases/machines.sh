# Uses `starling machine` on three virtual machines with cloud-init and systemd, as a user other than root, in a network
# namespace that has only loopback. scripts/lib/machines-story has the steps.
#   scripts/slow machines                   runs all steps
#   scripts/slow --direct machines shell    gives that user's shell instead, in which `story STEP...` runs steps
# STARLING_GUEST_BIN names another binary for the machines. The cloud image is created once.

case ${1:-} in '') set -- story ;; shell) set -- bash ;; *) die "usage: scripts/slow --direct machines [shell]" ;; esac
need mmdebstrap mke2fs sfdisk qemu-system-x86_64 qemu-img busybox curl docker ip rsync ssh-agent
build_daemon
[ -f "$work/cloud.qcow2" ] || run scripts/lib/cloud-image "$work/cloud.qcow2"

# The user may not be able to enter the checkout.
make_scratch
home=$scratch
mkdir "$home/bin" "$home/www"
cp "$STARLING_BIN" "$home/bin/starling"
cp "${STARLING_GUEST_BIN:-$home/bin/starling}" "$home/installed"
cp scripts/lib/machines-story "$home/bin/story"
cp "$work/cloud.qcow2" "$home/www/"
# ssh takes the home directory from /etc/passwd.
id=61234
{ echo "tester:x:$id:$id::$home:/bin/bash"; cat /etc/passwd; } >"$home/passwd"
chown -R $id:$id "$home"
cd "$home"
# All virtual machines end with the PID namespace.
# shellcheck disable=SC2016 # the inner shell expands them
unshare --net --pid --mount-proc --kill-child sh -ec '
    ip link set lo up
    mount --bind passwd /etc/passwd
    exec setpriv --reuid $0 --regid $0 --clear-groups env -i HOME="$PWD" PATH="$PWD/bin:/usr/local/bin:/usr/bin:/bin" SHELL=/bin/bash "$@"
' $id "$@"
