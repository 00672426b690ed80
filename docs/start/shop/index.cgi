#!/bin/sh
# Counts visits in PostgreSQL. Each request opens a connection, so it finds the database after a failover.
answer() {
    printf 'HTTP/1.0 %s\r\nContent-Type: text/plain\r\n\r\n%s\n' "$1" "$2"
    exit
}

# The health check leaves the database out: restarting the web servers would not bring it back.
[ "$QUERY_STRING" != health ] || answer '200 OK' healthy

visit=$(PGPASSWORD=$(cat /run/secrets/db-password) psql -XqtA 'host=db user=postgres connect_timeout=2' -c '
    set client_min_messages = warning;
    create table if not exists visits (at timestamptz);
    insert into visits values (now());
    select count(*) from visits') || answer '503 Service Unavailable' 'The database does not answer.'
answer '200 OK' "Welcome, visitor $visit"
