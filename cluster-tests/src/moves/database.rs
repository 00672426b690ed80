//! Three managers, two workers, and Debian's PostgreSQL as a service with a claimed volume.

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use test_support::DEADLINE;

use crate::hosts::registries::sh;
use crate::hosts::service::{Service, nanoseconds};
use crate::hosts::{Cluster, Host, eventually};

/// The name of the service.
pub const SERVICE: &str = "db";
/// The name of its volume.
pub const VOLUME: &str = "pgdata";
/// PostgreSQL refuses to be root, and `initdb` needs a user that the machine knows.
const NOBODY: u32 = 65534;
/// The task's command. While a file in `/gate` says so, it delays its start or its stop, and tells that it does.
const WRAPPER: &str = r#"
    gate() { while [ -e /gate/hold-$1 ]; do : >/gate/at-$1; sleep 0.05; done; }
    gate start
    trap 'gate stop; kill -INT $server; wait $server; exit' TERM
    $BIN/postgres -D /data -k '' -h '*' -c jit=off -c min_wal_size=8MB -c max_wal_size=$WAL & server=$!
    wait $server"#;

/// The cluster with its database.
pub struct Database {
    /// The hosts. `w2` has a disk of its own, which can be filled.
    pub cluster: Cluster,
    /// pgbench's scale: each unit has 100,000 accounts, which take 15 MB.
    pub(super) scale: u32,
    /// The limit of a wait that depends on the size.
    pub(super) limit: Duration,
    bin: PathBuf,
}

/// The directory of PostgreSQL's programs, which Debian does not put on the PATH.
pub fn programs() -> Option<PathBuf> {
    let versions = fs::read_dir("/usr/lib/postgresql").ok()?.flatten();
    let directories = versions.map(|version| version.path().join("bin"));
    directories
        .filter(|bin| bin.join("pgbench").exists() && bin.join("postgres").exists())
        .max()
}

/// Whether this machine has Debian's package `postgresql`.
pub fn is_installed() -> bool {
    programs().is_some()
}

impl Database {
    /// Starts the hosts, imports an empty database on `w1`, starts its service and fills pgbench's tables.
    pub fn start(scale: u32) -> Result<Database> {
        let bin = programs().context("install Debian's package postgresql")?;
        let builder = Cluster::builder().managers(3).workers(2);
        let cluster = builder.without_image().without_swarm().start()?;
        let small = cluster.host("w2");
        small.stop_daemon()?;
        // A tmpfs stands in on a machine without loop devices.
        let megabytes = 400 + 50 * scale;
        sh(
            small,
            &format!(
                "mke2fs -q -t ext4 -b 4096 -m 0 disk {megabytes}M; mount -o loop disk data || mount -t tmpfs -o size={megabytes}M disk data"
            ),
        )?;
        small.start()?;
        cluster.load_image()?;
        cluster.form_swarm()?;
        let limit = DEADLINE + Duration::from_secs(5) * scale;
        let database = Database {
            cluster,
            scale,
            limit,
            bin,
        };
        fs::create_dir(database.gate(""))?;
        fs::set_permissions(database.gate(""), fs::Permissions::from_mode(0o777))?;
        database.write_empty_archive()?;
        // Nothing else says where the service is to run: it has no data on `w2`.
        let archive = database.archive().display().to_string();
        database.cli(&format!(
            "volume import --force --node w1 {VOLUME} {archive}"
        ))?;
        database.create_service()?;
        eventually("PostgreSQL answers", DEADLINE, || {
            database.query("select 1")
        })?;
        // They would be a quarter of each copy.
        eventually("the templates are dropped", limit, || {
            database.query("update pg_database set datistemplate = false")?;
            database.query("drop database if exists template0")?;
            database.query("drop database if exists template1")
        })?;
        eventually("the tables are filled", limit, || {
            database.client(&format!("pgbench -i -q -I dtGvp -s {scale}"))?;
            database
                .query("alter table pgbench_history add run int, add client int, add number int")
        })?;
        Ok(database)
    }

    /// A tar of an empty database.
    pub fn archive(&self) -> PathBuf {
        self.cluster.dir().join("empty.tar")
    }

    fn write_empty_archive(&self) -> Result<()> {
        // `TMPDIR` may be closed to the database's user.
        let directory = tempfile::tempdir_in("/var/tmp")?;
        let data = directory.path();
        chown(data, Some(NOBODY), Some(NOBODY))?;
        let mut initdb = Command::new(self.bin.join("initdb"));
        initdb.args([
            "-A",
            "trust",
            "-U",
            "postgres",
            "--no-locale",
            "--no-sync",
            "--data-checksums",
            "--wal-segsize=2",
        ]);
        let output = initdb
            .arg(data)
            .current_dir("/")
            .uid(NOBODY)
            .gid(NOBODY)
            .output()?;
        ensure!(output.status.success(), "initdb: {output:?}");
        fs::write(data.join("pg_hba.conf"), "host all all all trust\n")?;
        let mut tar = Command::new("tar");
        let status = tar
            .arg("-cf")
            .arg(self.archive())
            .arg(".")
            .current_dir(data)
            .status()?;
        ensure!(status.success(), "tar failed");
        Ok(())
    }

    /// The programs come from the machine through bind mounts, which saves importing 70 MB on each worker.
    fn create_service(&self) -> Result<()> {
        let of_machine = ["/usr", "/lib", "/lib64"]
            .into_iter()
            .filter(|path| Path::new(path).exists());
        let bind = |path| json!({"Type": "bind", "Source": path, "Target": path, "ReadOnly": true});
        let mut mounts = Vec::from_iter(of_machine.map(bind));
        mounts.push(json!({"Type": "bind", "Source": self.gate(""), "Target": "/gate"}));
        mounts.push(json!({"Type": "volume", "Source": VOLUME, "Target": "/data"}));
        let env = [
            format!("BIN={}", self.bin.display()),
            format!("WAL={}MB", 16 + 2 * self.scale),
        ];
        let service = Service::named(SERVICE)
            .runs(WRAPPER)
            .constraint("node.role==worker")
            .with(
                "/TaskTemplate/ContainerSpec/User",
                json!(format!("{NOBODY}:{NOBODY}")),
            )
            .with("/TaskTemplate/ContainerSpec/Env", json!(env))
            .with("/TaskTemplate/ContainerSpec/Mounts", json!(mounts))
            .with(
                "/TaskTemplate/ContainerSpec/StopGracePeriod",
                json!(nanoseconds(self.limit)),
            )
            .with(
                "/EndpointSpec",
                json!({"Ports": [{"TargetPort": 5432, "PublishedPort": 5432}]}),
            );
        eventually("the service exists", DEADLINE, || {
            let api = self.cluster.leader_now()?.api();
            let exists = api.get(&format!("/services/{SERVICE}")).map(drop);
            exists.or_else(|_| service.create(&api).map(drop))
        })
    }

    /// A file in the directory that the task has at `/gate`.
    pub(super) fn gate(&self, name: &str) -> PathBuf {
        self.cluster.dir().join("gate").join(name)
    }

    /// Runs a command that can be repeated on a manager, through any election.
    pub fn cli(&self, line: &str) -> Result<String> {
        eventually(line, self.limit, || {
            self.cluster.follower()?.cli_words(line, &[])
        })
    }

    /// The host of the clients. They reach the database through the routing mesh, wherever it runs.
    pub(super) fn clients(&self) -> &Host {
        self.cluster.host("m1")
    }

    /// Runs one of PostgreSQL's clients. A connection to a task that is gone ends after a few seconds.
    pub(super) fn client(&self, command: &str) -> Result<String> {
        let (bin, address) = (self.bin.display(), self.clients().address());
        let limits =
            "connect_timeout=2 tcp_user_timeout=5000 keepalives_idle=1 keepalives_interval=1";
        let server =
            format!("host={address} user=postgres sslmode=disable gssencmode=disable {limits}");
        sh(self.clients(), &format!("{bin}/{command} '{server}'"))
    }

    /// The rows of a query, with `|` between their columns.
    pub(super) fn query(&self, sql: &str) -> Result<String> {
        self.client(&format!("psql -XtA -c '{sql}'"))
    }

    /// The volume's claim, with its current or last move.
    pub(super) fn claim(&self) -> Result<Value> {
        eventually("a manager lists the claim", DEADLINE, || {
            let list = self.cluster.leader_now()?.api().get("/volumes?claims=1")?;
            let mut claims = list["Starling"]["Claims"].as_array().into_iter().flatten();
            let claim = claims.find(|claim| claim["Volume"] == VOLUME);
            claim.cloned().with_context(|| list.to_string())
        })
    }

    /// The worker that has the volume, and the other one.
    pub fn source_and_receiver(&self) -> Result<(&Host, &Host)> {
        let (w1, w2) = (self.cluster.host("w1"), self.cluster.host("w2"));
        Ok(if self.claim()?["Host"] == "w1" {
            (w1, w2)
        } else {
            (w2, w1)
        })
    }

    /// The size of the volume in MB.
    pub fn megabytes(&self) -> Result<u64> {
        // A file may vanish while it is counted.
        let script = format!("du -sB1000000 data/volumes/{VOLUME}/_data 2>/dev/null | cut -f1");
        Ok(sh(self.source_and_receiver()?.0, &script)?.trim().parse()?)
    }
}
