# cluster-tests/projects are built, run, changed and built again, with their dependencies from the cache.
# Base images and dependencies are fetched once, into STARLING_BASES or else the case's directory.

need_rust
export_test_tools
need docker mmdebstrap npm python3-venv
work=$(realpath -m "${STARLING_BASES:-$work}")
mkdir -p "$work"

base() { [ -f "$1" ] || run scripts/lib/debian-rootfs --installed "$@" passwd; }
base "$work/cargo.tar" cargo gcc libc6-dev
base "$work/tools.tar" gcc libc6-dev make python3-venv npm
base "$work/runtime.tar" python3 nodejs

# The hosts have no internet access, so a project's dependencies are in its context.
fetch() (
    cd "$work/$1"
    case $1 in
    rust) mkdir .cargo; cargo vendor >.cargo/config.toml ;;
    python) python3 -m venv "$work/venv"; "$work/venv/bin/pip" download -q -d vendor -r requirements.txt ;;
    node) npm install --cache vendor --ignore-scripts --no-audit --no-fund --omit-lockfile-registry-resolved=false ;;
    c) mkdir vendor; cd vendor; apt-get download zlib1g zlib1g-dev ;;
    esac
)
for project in rust python node c; do
    ! diff -r "cluster-tests/projects/$project" "$work/$project.fetched" >/dev/null 2>&1 || continue
    rm -rf "${work:?}/$project" "$work/$project.fetched"
    cp -r "cluster-tests/projects/$project" "$work/"
    run fetch "$project"
    cp -r "cluster-tests/projects/$project" "$work/$project.fetched"
done
on_hosts starling-engine projects "$work" "$@"
