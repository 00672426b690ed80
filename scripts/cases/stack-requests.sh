# Counts the requests to the bucket for a protected stack with two volumes: while one gets a row each second, while it gets ten
# scattered writes a second, and while both are idle.

need busybox curl python3
minutes=${1:-5}
make_scratch
start_host
daemon=$(pgrep -of "^[^ ]* daemon --data-root $host/data")
nsenter -t "$daemon" -n python3 scripts/lib/counting-s3.py &
bucket=$!
stop_bucket() { kill "$bucket"; }
at_exit stop_bucket
counts() { nsenter -t "$daemon" -n curl -sS --noproxy '*' --retry 9 --retry-connrefused http://127.0.0.1:9000/counts; }
in_db() { starling service exec shop_db busybox sh -c "$1"; }
# The schedule needs real minutes.
counted() { # STEP SCRIPT
    counts >/dev/null
    in_db "end=\$((\$(busybox date +%s) + $minutes * 60)); while [ \$(busybox date +%s) -lt \$end ]; do $2; busybox sleep 1; done"
    printf '%s minutes, %s: %s\n' "$minutes" "$1" "$(counts)"
    starling volume backup ls
}

counts 2>/dev/null
starling swarm init --advertise-addr 127.0.0.1 >/dev/null
echo 'only for this measurement' | AWS_ACCESS_KEY_ID=any AWS_SECRET_ACCESS_KEY=any \
    starling backup set s3://bucket/backups --s3-endpoint http://127.0.0.1:9000 --passphrase-file - >/dev/null
tar -C / -ch bin/busybox | starling import - busybox >/dev/null
cat >"$scratch/compose.yaml" <<'YAML'
services:
  db: {image: busybox, command: busybox sleep 1d, volumes: ["data:/data"]}
  web: {image: busybox, command: busybox sleep 1d, volumes: ["uploads:/uploads"]}
volumes: {data: {}, uploads: {}}
YAML
starling stack deploy --protect --detach=false -c "$scratch/compose.yaml" shop >/dev/null 2>&1
in_db 'busybox head -c 100000000 /dev/urandom >/data/table'
# The new volumes' backups are read back, and the image is saved.
sleep 150
counted rows 'echo row >>/data/rows'
counted idle :
# shellcheck disable=SC2016 # the container's shell expands it
counted "scattered writes" 'for _ in 0 1 2 3 4 5 6 7 8 9; do
    busybox dd if=/dev/urandom of=/data/table bs=8k count=1 seek=$((RANDOM % 12000)) conv=notrunc status=none; done'
