# Redis ignores its dump once it has an append-only file. Beside that file, the dump is a link, which only another Redis replaces.
set -e
has_log() { [ -e appendonly.aof ] || [ -e appendonlydir ]; }
if [ -f dump.rdb ] && [ ! -L dump.rdb ]; then
  if [ "$0" = had-dump ] || [ -e durable.rdb ] || ! has_log; then
    cp -p dump.rdb new.rdb
    sync new.rdb
    if has_log; then mv appendonly* "$(mktemp -d replaced.XXXXXX)"; fi
    mv new.rdb appendonly.aof
  fi
  mv dump.rdb durable.rdb
fi
[ -s durable.rdb ] || printf 'REDIS0003\377' >durable.rdb
[ -L dump.rdb ] || ln -s durable.rdb dump.rdb
exec $(command -v docker-entrypoint.sh) "$@"
