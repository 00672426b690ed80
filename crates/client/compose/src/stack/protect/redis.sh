# Redis ignores its dump once it has an append-only file. Beside that file, the dump is a link, which only another Redis replaces.
set -e
has_log() { [ -e appendonly.aof ] || [ -e appendonlydir ]; }
# After an earlier conversion, the other Redis may have continued that file, and have been killed before its next dump.
is_dump_current() {
  if [ -e durable.rdb ]; then [ -z "$(find appendonly* -type f -newer dump.rdb)" ]; else [ "$0" = had-dump ]; fi
}
if [ -f dump.rdb ] && [ ! -L dump.rdb ]; then
  if ! has_log || is_dump_current; then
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
