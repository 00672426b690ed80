# Tests the binary that ships. DIRECTORY has the packages of a release; without it, they are made first.
packages=${1:-$(cargo_target_dir)/package}
if [ $# = 0 ]; then
    build_daemon
    compile run scripts/package --binary "$STARLING_BIN" --demo
fi
machine=$(uname -m)
need dpkg-deb
(cd "$packages" && run sha256sum --check --quiet SHA256SUMS)

say "each package has the same binary"
rm -rf "$work/deb" "$work/tar" "$work/demo"
mkdir "$work/tar" "$work/demo"
dpkg-deb -x "$packages"/starling_*_"$(dpkg --print-architecture)".deb "$work/deb"
tar -C "$work/tar" --strip-components=1 -xzf "$packages"/starling-[0-9]*-linux-"$machine".tar.gz
tar -C "$work/demo" --strip-components=1 -xzf "$packages"/starling-demo-*-linux-"$machine".tar.gz
export STARLING_BIN="$work/deb/usr/bin/starling"
run cmp "$STARLING_BIN" "$work/tar/usr/bin/starling"
run cmp "$STARLING_BIN" "$work/demo/starling"

run scripts/demo "$packages"/starling-demo-*-linux-"$machine".tar.gz

install_test_tools
export_test_tools
# What an optimized, stripped binary could break, and what a user's data, rights and upgrades depend on.
host_tests swarm main_path::
host_tests swarm released::
host_tests swarm upgrade::
host_tests swarm durability::
host_tests swarm volume_use::
host_tests swarm volume_backups::
host_tests swarm users::
host_tests swarm deployers::
host_tests swarm deployer_builds::
host_tests swarm audit::
host_tests swarm protect::
host_tests engine volume_backups::
