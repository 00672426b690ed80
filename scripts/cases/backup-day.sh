# Makes as many backups of a volume of 200 MB as a day has minutes, each after one small write. Then it counts the requests to
# the bucket for what runs each minute, each hour, and on demand. From the last backup on, each request takes 20 ms.

need busybox curl python3
count=${1:-1440}
make_scratch
start_host
daemon=$(pgrep -of "^[^ ]* daemon --data-root $host/data")
nsenter -t "$daemon" -n python3 scripts/lib/counting-s3.py &
bucket=$!
stop_bucket() { kill "$bucket"; }
at_exit stop_bucket
counts() { nsenter -t "$daemon" -n curl -sS --noproxy '*' --retry 9 --retry-connrefused "http://127.0.0.1:9000/counts${1:-}"; }
counted() { # STEP COMMAND...
    counts >/dev/null
    step=$1 start=$(date +%s%3N)
    shift
    "$@" >"$scratch/output" 2>&1 || die "$(tail "$scratch/output")"
    printf '%-28s %6d ms: %s\n' "$step" $(($(date +%s%3N) - start)) "$(counts)"
}
back_up() {
    dd if=/dev/urandom of="$mountpoint/file" bs=8k count=1 seek="$(shuf -i 0-24000 -n 1)" conv=notrunc status=none
    starling volume backup create data
}
# The schedule runs once in this time.
idle_minute() {
    run_container every=1m,track=writes
    sleep 65
}
run_container() {
    starling rm -f db >/dev/null 2>&1
    starling run -d --init --name db -l "starling.backup=$1" -v data:/data busybox busybox sleep 100000 >/dev/null
}

counts 2>/dev/null
echo 'only for this measurement' | AWS_ACCESS_KEY_ID=any AWS_SECRET_ACCESS_KEY=any \
    starling backup set s3://bucket/backups --s3-endpoint http://127.0.0.1:9000 --passphrase-file - >/dev/null
tar -C / -ch bin/busybox | starling import - busybox >/dev/null
run_container keep-within=24h,track=writes
mountpoint=/proc/$daemon/root$(starling volume inspect -f '{{.Mountpoint}}' data)
head -c 200000000 /dev/urandom >"$mountpoint/file"
counted "first backup" back_up
counted "second backup" back_up
for _ in $(seq 3 $((count - 1))); do back_up >"$scratch/output" 2>&1 || die "$(tail "$scratch/output")"; done
counts '?delay=20' >/dev/null
counted "backup $count" back_up
touch -d '1 hour ago' "$host/data/volumes/data/catalog"
counted "the first of an hour" back_up
counted ls starling volume backup ls -q data
oldest=$(head -n $((count / 3)) "$scratch/output")
counted check starling volume backup verify --read-data data
# shellcheck disable=SC2086 # words on purpose
counted "pruning a third" starling volume backup rm data $oldest
counted "the backup after that" back_up
counted "the next" back_up
starling volume backup create data >/dev/null 2>&1
counted "an idle minute" idle_minute
