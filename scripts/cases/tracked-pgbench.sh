# Runs pgbench on a plain volume, on one with tracked writes, and with a backup of that each minute. Then it restores the last
# backup. The arguments default to a scale of 33, which is 0.5 GB, and 3 minutes each.

need postgres
scale=${1:-33} minutes=${2:-3} repository=$PWD
make_scratch
start_host
echo 'only for this measurement' >"$scratch/passphrase"
mkdir "$scratch/starling"
starling volume backup target set "$scratch/starling" --passphrase-file "$scratch/passphrase" >/dev/null
(cd "$scratch" && "$repository/scripts/lib/postgres-image" "$STARLING_BIN" bare >/dev/null)

start_database() { # VOLUME LABEL
    starling stop -t 600 db >/dev/null 2>&1 && starling rm db >/dev/null
    starling run -d --name db -l "starling.backup=$2" -e POSTGRES_PASSWORD=none -v "$1:/var/lib/postgresql/data" \
        -v /usr:/usr:ro -v /lib:/lib:ro -v /lib64:/lib64:ro postgres:17 >/dev/null
    for _ in $(seq 600); do
        starling exec db pg_isready -qh localhost && return
        sleep 1
    done
    die "the database does not start: $(starling logs -n 20 db 2>&1)"
}
rate() { printf '%-22s %s\n' "$1" "$(starling exec db pgbench -n -c 4 -T $((minutes * 60)) 2>&1 | grep '^tps')"; }
timed() { # STEP ARGUMENT...
    step=$1 start=$(date +%s)
    shift
    said=$(starling "$@" 2>"$scratch/output") || die "$(tail "$scratch/output")"
    printf '%-22s %d s: %s\n' "$step" $(($(date +%s) - start)) "$said"
}

start_database data keep-last=10
starling exec db psql -Xqc "alter system set max_wal_size = '1GB'" -c 'select pg_reload_conf()' >/dev/null
starling exec db pgbench -qi -s "$scale" >/dev/null 2>&1
start_database data keep-last=10
rate plain
start_database data keep-last=10,track=writes
rate tracked
timed "first backup" volume backup create data
rate "a backup each minute" &
load=$!
for _ in $(seq "$minutes"); do
    sleep 60 &
    minute=$!
    timed backup volume backup create data
    wait "$minute"
done
wait "$load"
# Then the disk needs room for only one database.
starling rm -f db >/dev/null
starling volume rm data >/dev/null
timed restore volume backup restore data --as restored
start_database restored keep-last=10
# Each transaction adds the same amount to an account and to a branch.
sums='select (select sum(abalance) from pgbench_accounts) = (select sum(bbalance) from pgbench_branches)'
[ "$(starling exec db psql -XAtc "$sums")" = t ] || die "the restored sums differ"
