# Two PostgreSQL servers, on the hosts DB1 and DB2. One without data becomes a replica of the other.
x-server: &server
  image: postgres:17
  user: postgres
  secrets: [pg-password]
  stop_signal: SIGINT
  entrypoint:
    - sh
    - -ec
    - |
      export PGDATA=/var/lib/postgresql/data/db
      if [ ! -e $$PGDATA ]; then
        # An interrupted attempt must not count as a database.
        new=$$PGDATA.new
        rm -rf $$new
        if [ "$$CREATE" = yes ]; then
          initdb -D $$new --data-checksums --auth-local=trust --auth-host=scram-sha-256 --pwfile=/run/secrets/pg-password
          echo 'host all,replication all all scram-sha-256' >>$$new/pg_hba.conf
        else
          PGPASSWORD=$$(cat /run/secrets/pg-password) PGCONNECT_TIMEOUT=5 pg_basebackup -D $$new -h $$PEER -R -c fast
        fi
        mv $$new $$PGDATA
        sync
      fi
      exec postgres -h '*' -c synchronous_standby_names='*' -c wal_keep_size=1GB

services:
  db1:
    <<: *server
    environment: {PEER: db2, CREATE: "${CREATE:-no}"}
    volumes: ["db1:/var/lib/postgresql/data"]
    deploy:
      placement: {constraints: ["node.hostname==${DB1:?}"]}
  db2:
    <<: *server
    environment: {PEER: db1}
    volumes: ["db2:/var/lib/postgresql/data"]
    deploy:
      placement: {constraints: ["node.hostname==${DB2:?}"]}

# With the host in the name, a server on a new host does not wait for its old volume.
volumes:
  db1: {name: "pg-db1-${DB1:?}"}
  db2: {name: "pg-db2-${DB2:?}"}

secrets:
  pg-password: {external: true}
