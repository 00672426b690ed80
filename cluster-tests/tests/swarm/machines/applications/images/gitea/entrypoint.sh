#!/bin/bash
# Writes app.ini at the first start, with the variables GITEA__database__*. Takes over the data's files, and drops to the user git.
set -eu
mkdir -p /data/gitea/conf /data/gitea/log /data/git
if [ ! -f /data/gitea/conf/app.ini ]; then
    cat >/data/gitea/conf/app.ini <<INI
RUN_MODE = prod
WORK_PATH = /data/gitea
[repository]
ROOT = /data/git/repositories
[server]
APP_DATA_PATH = /data/gitea
DISABLE_SSH = true
[session]
PROVIDER = file
[security]
INSTALL_LOCK = true
[cron.update_checker]
ENABLED = false
[database]
PATH = /data/gitea/gitea.db
$(env | sed -n 's/^GITEA__database__//p')
INI
fi
for directory in /data/gitea /data/git; do
    [ "$(stat -c %u "$directory")" = "$USER_UID" ] || chown -R "$USER_UID:$USER_GID" "$directory"
done
HOME=/data/git exec setpriv --reuid "$USER_UID" --regid "$USER_GID" --init-groups "$@"
