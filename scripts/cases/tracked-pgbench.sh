# Runs pgbench on a plain volume, on one with tracked writes, and with a backup of that each minute: at each RATE of transactions
# a second, and then without a limit. Then it restores the last backup. The default is 0.5 GB (scale 33), 3 minutes each, and no RATE.

need curl postgres
scale=${1:-33} minutes=${2:-3} repository=$PWD
shift $(($# < 2 ? $# : 2))
make_scratch
start_host
echo 'only for this measurement' >"$scratch/passphrase"
mkdir "$scratch/starling"
starling backup set "$scratch/starling" --passphrase-file "$scratch/passphrase" >/dev/null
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
rate() { # STEP [OPTION]
    printf '%-22s %s\n' "$1" "$(starling exec db pgbench -n -c 4 -T $((minutes * 60)) ${2:+"$2"} 2>&1 | grep '^tps\|^latency average' | xargs)"
}
last_backup() {
    curl -sS --unix-socket "$host/starling.sock" http://host/volume-backups | grep -o '"LastGood":{[^}]*' | grep -o '"Time":"[^"]*' | cut -d '"' -f 4
}
# Also prints the greatest age of the last backup, which is what the loss of the host would cost.
with_backups() { # STEP [OPTION]
    starling volume backup create data >/dev/null 2>&1
    rate "$@" &
    load=$! greatest=0
    while kill -0 "$load" 2>/dev/null; do
        age=$(($(date +%s) - $(date -d "$(last_backup)" +%s)))
        greatest=$((age > greatest ? age : greatest))
        sleep 1
    done
    printf '%-22s %d s\n' "the greatest age" "$greatest"
}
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
start_database data every=1m,keep-within=24h,track=writes
for limit; do with_backups "backups at $limit tps" "--rate=$limit"; done
with_backups "backups, no limit"
# Then the disk needs room for only one database.
starling rm -f db >/dev/null
starling volume backup create --cancel data >/dev/null 2>&1 || true
starling volume rm data >/dev/null
timed restore volume backup restore data --as restored
start_database restored keep-last=10
# Each transaction adds the same amount to an account and to a branch.
sums='select (select sum(abalance) from pgbench_accounts) = (select sum(bbalance) from pgbench_branches)'
[ "$(starling exec db psql -XAtc "$sums")" = t ] || die "the restored sums differ"
