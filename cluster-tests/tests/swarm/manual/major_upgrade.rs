//! The guide to a major upgrade of PostgreSQL, from Debian's version to conda-forge's.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::manual::{Page, Reader};
use cluster_tests::hosts::{Cluster, eventually};
use cluster_tests::moves::is_installed;
use serde_json::json;
use test_support::{DEADLINE, not_checked};

use super::overrides;
use crate::backup::has;
use crate::standbys::program_directories;

/// Stand-ins for the official images, whose programs are in bind mounts. `$NEW` is the prefix of the new version.
const IMAGES: &str = r#"mkdir images; cd images
cat >serve <<'END'
#!/bin/sh -e
if [ ! -e "$PGDATA/PG_VERSION" ]; then
    initdb --auth=trust --no-sync --wal-segsize=1 --no-locale
    echo 'host all all all trust' >>"$PGDATA/pg_hba.conf"
    echo "create database $POSTGRES_DB" | postgres --single -F postgres
fi
exec postgres -h '*' -k /tmp -c jit=off -c shared_buffers=8MB
END
cat >orders <<'END'
#!/bin/sh
sql="select count(*) || ' orders in PostgreSQL ' || current_setting('server_version_num')::int / 10000 from orders"
page=$(psql -XqtA -h db -U postgres -c "$sql" shop) || exit 1
printf 'HTTP/1.0 200 OK\r\n\r\n%s\n' "$page"
END
cat >Dockerfile <<'END'
FROM busybox AS base
ARG BIN
ENV PATH=$BIN:/bin PGHOST=/tmp PGDATA=/var/lib/postgresql/data
RUN mkdir -p /tmp $PGDATA; chmod 1777 /tmp; chown 999 $PGDATA; echo postgres:x:999:999::/tmp:/bin/sh >>/etc/passwd
USER postgres
FROM base AS shop
COPY --chmod=755 orders /www/cgi-bin/
STOPSIGNAL SIGKILL
CMD ["httpd", "-f", "-p", "8000", "-h", "/www"]
FROM base
COPY --chmod=755 serve /bin/
STOPSIGNAL SIGINT
CMD ["serve"]
END
old=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1)
starling build -q --build-arg BIN=$old --target shop -t shop .
starling build -q --build-arg BIN=$old -t postgres:15 .
starling build -q --build-arg BIN=$NEW/bin -t postgres:17 .
$old/postgres --version | grep -o '[0-9]\+' | head -n 1"#;

#[test]
fn a_major_upgrade_of_postgresql() -> Result<()> {
    let Some(new) = std::env::var("STARLING_POSTGRESQL_17")
        .ok()
        .filter(|_| is_installed())
    else {
        not_checked(
            "postgresql-17",
            "install Debian's postgresql, and set STARLING_POSTGRESQL_17",
        );
        return Ok(());
    };
    let cluster = Cluster::builder().start()?;
    let mut reader = Reader::new(&cluster)?;
    let built = reader.sh(&format!("NEW={new}\n{IMAGES}"))?;
    let old = built.lines().last().unwrap_or_default();
    reader.stand_in("PostgreSQL 15", format!("PostgreSQL {old}"));
    reader.stand_in("/orders", "/cgi-bin/orders");
    let paths = program_directories().map(str::to_owned).chain([new]);
    let binds = Vec::from_iter(paths.map(|path| format!("{path}:{path}:ro")));
    overrides(
        &mut reader,
        json!({"web": {"volumes": binds}, "db": {"volumes": binds}}),
    )?;
    let page = Page::read("docs/guides/upgrade-postgresql.md")?;
    reader.follows(&page, "")?;
    reader.sh("starling stack deploy --protect shop")?;
    let sql = "starling service exec shop_db psql -U postgres shop -c";
    reader.sh(&format!(
        "{sql} 'create table orders as select generate_series(1, 3)'"
    ))?;
    let visit = || reader.sh("curl -sf -m 2 http://127.0.0.1:8080/orders");
    eventually("the site", DEADLINE, || has(&visit()?, "3 orders"))?;

    let file = fs::read_to_string(reader.dir().join("compose.yaml"))?;
    let refusal = reader.sh("sed -i s/15/17/g compose.yaml; ! starling stack deploy shop 2>&1")?;
    has(&refusal, "docs/guides/upgrade-postgresql.md")?;
    fs::write(reader.dir().join("compose.yaml"), file)?;

    reader.follows(&page, "Stop the writers, and dump")?;
    reader.follows(&page, "Start the new version")?;
    ensure!(visit().is_err(), "a visitor sees the empty database");
    // As a migration would.
    reader.sh(&format!("{sql} 'create table orders (number int)'"))?;
    reader.completes(page)?;
    cluster.take_down()
}
