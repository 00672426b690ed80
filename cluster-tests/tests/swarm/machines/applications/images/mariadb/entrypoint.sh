#!/bin/sh
# Takes over the data's files and drops to the user mysql. New data is set up through a temporary server without a port.
set -eu
if [ "$(id -u)" = 0 ]; then
    find /var/lib/mysql /run/mysqld ! -user mysql -exec chown mysql: {} +
    exec setpriv --reuid mysql --regid mysql --init-groups sh "$0" "$@"
fi
if [ ! -d /var/lib/mysql/mysql ]; then
    mariadb-install-db --datadir=/var/lib/mysql --skip-test-db --auth-root-authentication-method=normal
    "$@" --skip-networking &
    for _ in $(seq 120); do
        ! mariadb -uroot -e 'select 1' >/dev/null 2>&1 || break
        sleep 1
    done
    mariadb -uroot <<SQL
create database $MARIADB_DATABASE;
create user '$MARIADB_USER'@'%' identified by '$MARIADB_PASSWORD';
grant all on $MARIADB_DATABASE.* to '$MARIADB_USER'@'%';
SQL
    kill $!
    wait $!
fi
exec "$@"
