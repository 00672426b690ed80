# Runs the tests of `sandbox` and `engine` that concern cgroups in a virtual machine that has only cgroup v2.
#   scripts/slow cgroup2                     all of them, in about 80 s of CPU
#   scripts/slow cgroup2 --gate              the few that scripts/verify runs
#   scripts/slow cgroup2 CRATE:FILTER...     those with FILTER in their name, such as sandbox:resources::
# Builds nothing that scripts/verify has built, and nothing at all if STARLING_TEST_PROGRAMS has the absolute paths of the
# test programs.

few="sandbox:resources::processes_are_limited
    sandbox:resources::out_of_memory_is_reported
    sandbox:runs::a_frozen_container_is_paused_and_can_be_stopped
    sandbox:leases::the_earliest_deadline_freezes_and_a_stop_then_kills
    sandbox:isolation::default_devices_match_docker
    sandbox:confinement::devices_get_the_requested_permissions
    engine:limits::limits_are_updated_and_usage_is_reported"
all="sandbox:resources:: sandbox:runs:: sandbox:cgroup sandbox:device sandbox:orphans_are sandbox:orphaned sandbox:exit_codes_and_signals
    sandbox:an_exec_shares sandbox:kills_an_exec sandbox:file_systems_are_masked sandbox:programs_that_cannot_be_executed
    sandbox:inherits_no_session sandbox:a_supervisor_crash sandbox:leases:: sandbox:files::a_tree_
    engine:limits:: engine:oom_kill engine:a_container_matches engine:options_reach engine:a_stop_kills_all engine:concurrent_commands
    engine:a_dead_supervisor engine:containers_outlive"

install_test_kernel
[ -d "$target/kernel" ] || lacks virtual-machine "cgroup v2 in a virtual machine: this is not Debian on x86-64"
kernel_root=$target/kernel
. scripts/lib/machine.sh
need mke2fs

programs=${STARLING_TEST_PROGRAMS:-}
if [ -z "$programs" ]; then
    compile_with_clippy
    # shellcheck disable=SC2086 # words on purpose
    compile run cargo test --locked -p sandbox -p engine $same_features --test sandbox --test engine --no-run \
        --message-format json-render-diagnostics >"$work/build.json"
    programs=$(sed -n '/"kind":\["test"\]/s/.*"executable":"\([^"]*\)".*/\1/p' "$work/build.json")
fi

# With -icount, the machine's clock counts instructions while it is busy, so that load on this host trips no timeout in it.
hardware="-accel tcg -icount shift=2 -cpu qemu64 -smp 1 -m 512"
# The disk has no apparmor_parser. scripts/slow host covers AppArmor.
console="$console apparmor=0 cgroup_no_v1=all cryptomgr.notests init_on_alloc=0"
case $* in
--gate) filters=$few machine_seconds=400 ;;
*)
    filters=${*:-$all}
    # Some hosts have a /dev/kvm that cannot run this kernel. Without a root, a kernel that works panics within a second.
    # shellcheck disable=SC2086
    if timeout --foreground -k 1 3 $qemu -accel kvm -nodefaults -no-reboot -display none -serial stdio -kernel "$kernel" \
        -append "$console quiet panic=-1" </dev/null 2>&1 | grep -q 'Unable to mount root'; then
        hardware="-accel kvm -smp 1 -m 512"
    fi
    ;;
esac

disk=$work/files
rm -rf "$work"
mkdir -p "$disk/tests"
at_exit "rm -rf '$disk' '$work/root' '$work/disk' '$work/initrd'"

for program in $programs; do
    crate=${program##*/}
    crate=${crate%-*}
    cp "$program" "$disk/tests/$crate"
    # The tests have the absolute path of their supervisor compiled in.
    cp --parents "${program%/deps/*}/$crate-supervisor" "$disk"
done
for filter in $filters; do
    crate=${filter%%:*}
    [ -f "$disk/tests/$crate" ] || die "$filter does not begin with sandbox: or engine:"
    "$disk/tests/$crate" --list "${filter#*:}" | sed -n "s/^\(.*\): test\$/$crate \1/p" | grep . >>"$disk/selected" ||
        die "no test matches $filter"
done
sort -u -o "$disk/selected" "$disk/selected"
selected=$(wc -l <"$disk/selected")

say "$selected tests on Linux $release with cgroup v2"
for program in busybox tar; do add_program "$disk" "$program"; done
cp scripts/lib/cgroup2-guest "$disk/init"
mke2fs -q -t ext4 -d "$disk" "$work/disk" 2G >/dev/null
add_program "$work/root" busybox
add_modules "$work/root" virtio_pci virtio_blk ext4 overlay fuse loop tun
boot_from_disk "$work/root" /init
code=0
(try_machine "$work" -drive "file=$work/disk,format=raw,if=virtio,cache=unsafe") || code=$?
# A test that the machine did not reach has failed.
passed=$(grep -c '^PASS ' "$work/console") || true
echo "$passed passed, $((selected - passed)) failed"
[ "$code:$passed" = "0:$selected" ] || die "see $work/console"
