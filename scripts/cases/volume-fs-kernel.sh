# Runs the tests of the volumes' FUSE server on Debian's kernel. Arguments are parts of their names.
. scripts/lib/machine.sh

need python3 mke2fs
compile build_host_tests served
tests=$(sed -n 's,.*"executable":"\([^"]*/deps/served-[^"]*\)".*,\1,p' "$work/build.json")
try_with_our_programs "\"$tests\" $*" loop
