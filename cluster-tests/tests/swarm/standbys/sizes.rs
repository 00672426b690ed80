//! What each operation on a volume costs, by the volume's size. Its service changes it at the same rate at each size.

mod meter;

use std::cell::Cell;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use cluster_tests::hosts::reboots::{ALLOWED, obey_during};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::{Cluster, Host, eventually};
use serde_json::Value;

use super::REPOSITORY;
use super::hosts::{ROUND, Swarm, logged};

const WRITER: &str = "/usr/bin/python3 /shared/steady-writer.py";
/// The limit of one step.
const LIMIT: Duration = Duration::from_secs(1800);
/// How long the service writes before a step that should cost only that.
const WRITING: Duration = Duration::from_secs(5);
/// The size of each disk in MB. Only what is written takes room.
const DISK: u64 = 40_000;

struct Bench {
    swarm: Swarm,
    /// The times of the writer that were looked at.
    seen: Cell<usize>,
}

impl Bench {
    /// The workload is `pgbench:SCALE`, `files:COUNT` or `large:MEGABYTES`.
    fn start(workload: &str) -> Result<Bench> {
        let swarm = Swarm::of(Cluster::builder().workers(2).daemon_args(&ALLOWED), DISK)?;
        swarm.load_postgres("bare")?;
        fs::copy(
            format!("{REPOSITORY}/scripts/lib/steady-writer.py"),
            swarm.shared("steady-writer.py"),
        )?;
        fs::create_dir(swarm.shared("backups"))?;
        sh(
            swarm.cluster.host("m1"),
            "echo only for this measurement | starling backup set $(realpath ../shared/backups) --passphrase-file -
            starling swarm update --dispatcher-heartbeat 5s",
        )?;
        let script = match workload.split_once(':') {
            Some(("pgbench", scale)) => format!(
                "[ -e PG_VERSION ] || {{ initdb -A trust; pg_ctl start -o -F; pgbench -iq -s {scale}; pg_ctl stop; sync; }}
                (until pg_isready -q; do usleep 50000; done; pgbench -n -R 100 -T 86400 & {WRITER} write 0) &
                exec postgres -c jit=off -c wal_recycle=off"
            ),
            Some(("files", count)) => format!("[ -e 0 ] || {{ {WRITER} fill {count}; sync; }}; exec {WRITER} write {count}"),
            Some(("large", megabytes)) => format!(
                "[ -e d ] || {{ for name in a b c d; do dd if=/dev/urandom of=$name bs=250000 count={megabytes}; done; sync; }}
                (while sleep 1; do for name in a b c d; do dd if=/dev/urandom of=$name bs=8k count=1 seek=$((RANDOM % 1000)) conv=notrunc; done; done) &
                exec {WRITER} write 0"
            ),
            _ => bail!("a workload is pgbench:SCALE, files:COUNT or large:MEGABYTES"),
        };
        let flags = "--mount src=data,dst=/var/lib/postgresql/data -w /var/lib/postgresql/data --restart-delay 200ms postgres:17";
        swarm.create("data", flags, &script)?;
        let bench = Bench {
            swarm,
            seen: Cell::new(0),
        };
        bench.pause()?;
        Ok(bench)
    }

    /// Waits for the service's next write, and returns the longest pause in seconds since the previous call.
    fn pause(&self) -> Result<f64> {
        let times = || {
            let text = fs::read_to_string(self.swarm.shared("times")).unwrap_or_default();
            Vec::<f64>::from_iter(text.lines().flat_map(str::parse))
        };
        let count = times().len();
        let all = eventually("the service writes", LIMIT, || {
            Some(times())
                .filter(|it| it.len() > count)
                .context("it does not")
        })?;
        let new = &all[self.seen.replace(all.len() - 1)..];
        Ok(new.windows(2).map(|it| it[1] - it[0]).fold(0.0, f64::max))
    }

    fn measure(&self, name: &str, step: impl FnOnce() -> Result<()>) -> Result<()> {
        meter::measure(&self.swarm, name, &|| self.pause(), step)
    }

    fn run(&self, name: &str, command: &str) -> Result<()> {
        self.measure(name, || self.cli(command))
    }

    /// Unlike the usual one, it has no time limit.
    fn cli(&self, command: &str) -> Result<()> {
        let manager = self.swarm.cluster.host("m1");
        let mut process = std::process::Command::new(manager.binary()?);
        let output = process
            .args(["-H", &manager.docker_host()])
            .args(command.split(' '))
            .output()?;
        ensure!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(())
    }

    fn update(&self, flags: &str) -> Result<()> {
        self.cli(&format!(
            "service update -q --update-monitor 200ms {flags} data"
        ))
    }

    /// The primary, and the other worker.
    fn hosts(&self) -> Result<(&Host, &Host)> {
        let primary = self.swarm.primary("data")?;
        let other = self
            .swarm
            .cluster
            .workers()
            .find(|it| it.name() != primary.name());
        Ok((primary, other.context("no other worker")?))
    }

    fn await_standby(&self, what: &str, holds: impl Fn(&Value) -> bool) -> Result<()> {
        eventually(what, LIMIT, || {
            self.swarm
                .claim("data", what, &|it| holds(&it["Standbys"]["Members"][0]))
        })
        .map(drop)
    }

    fn await_step(&self, is_in_step: bool) -> Result<()> {
        self.await_standby("the list changes", |it| {
            (it["InStep"] == true) == is_in_step
        })
    }

    /// Deletes the retired copies, and gives the room back to this machine.
    fn free_room(&self) -> Result<()> {
        for host in self.swarm.cluster.workers() {
            eventually("the old copies are deleted", LIMIT, || {
                sh(host, "for name in $(ls data/volumes | grep 'retired\\|restored'); do starling volume rm -f $name; done
                    [ -z \"$(ls -A data/trash)\" ]")
            })?;
            sh(host, "sync -f data; fstrim data")?;
        }
        Ok(())
    }

    fn backups(&self) -> Result<()> {
        self.run("first backup", "volume backup create data")?;
        self.cli("volume backup create data")?;
        std::thread::sleep(WRITING);
        self.run("backup", "volume backup create data")?;
        let other = self.hosts()?.1.name();
        self.run(
            "restore",
            &format!("volume backup restore data --as restored --node {other}"),
        )?;
        self.cli("volume release -f restored")?;
        self.free_room()?;
        self.run("move", &format!("volume move data {other}"))?;
        self.free_room()
    }

    /// Waits for a round that begins at once, and allows no further one.
    fn round(&self, every: &str) -> Result<()> {
        let standby = self.hosts()?.1;
        let rounds = || anyhow::Ok(logged(standby, ROUND, "ms")?.len());
        let before = rounds()?;
        let set = |every| {
            self.cli(&format!(
                "service update -d --label-add starling.standby=every={every},failover=auto data"
            ))
        };
        set(every)?;
        eventually("a round ends", LIMIT, || {
            ensure!(rounds()? > before, "{}", standby.logs());
            Ok(())
        })?;
        set("1h")
    }

    fn rounds(&self) -> Result<()> {
        self.measure("first round", || self.round("1h"))?;
        // It brings what was written during the first.
        self.round("5s")?;
        let began = Instant::now();
        std::thread::sleep(WRITING);
        self.measure("round", || {
            self.round(&format!("{}s", began.elapsed().as_secs()))
        })?;
        self.run(
            "move to a standby",
            &format!("volume move data {}", self.hosts()?.1.name()),
        )?;
        self.await_standby("the old primary has a copy", |it| {
            it["Age"].as_u64() > Some(0)
        })?;
        self.free_room()?;
        self.failover("failover with rounds")
    }

    fn failover(&self, name: &str) -> Result<()> {
        let primary = self.hosts()?.0;
        self.measure(name, || {
            primary.crash()?;
            eventually("the standby takes over", LIMIT, || {
                self.swarm
                    .claim("data", "it moves", &|it| it["Host"] != primary.name())
            })
            .map(drop)
        })?;
        primary.start_with_new_boot_id()
    }

    fn sync(&self) -> Result<()> {
        self.update("--label-add starling.standby=sync=write,failover=auto")?;
        self.await_step(true)?;
        self.free_room()?;
        let (primary, standby) = self.hosts()?;
        let flood = "starling exec $(starling ps -q) sh -c 'for _ in $(seq 30); do dd if=/dev/zero of=flood bs=1M count=10 conv=notrunc; done'";
        for (name, is_killed, floods) in [
            ("a restart", false, false),
            ("an overflow", false, true),
            ("a crash", true, false),
        ] {
            if is_killed {
                standby.kill_daemon()?
            } else {
                standby.stop_daemon()?
            }
            self.await_step(false)?;
            if floods {
                sh(primary, flood)?;
            }
            self.measure(&format!("catching up after {name}"), || {
                standby.start()?;
                self.await_step(true)
            })?;
        }
        let reboot = format!("node reboot --timeout 30m {}", primary.name());
        self.measure("reboot", || {
            obey_during(&self.swarm.cluster, || self.cli(&reboot)).map(drop)
        })?;
        self.await_step(true)?;
        self.failover("failover with sync")
    }
}

#[test]
#[ignore = "scripts/bench sizes"]
fn each_operation() -> Result<()> {
    let bench = Bench::start(&std::env::var("STARLING_WORKLOAD")?)?;
    let has_reflinks = std::env::var("STARLING_FILE_SYSTEM")? == "xfs";
    let usual = if has_reflinks {
        "keep-last=9"
    } else {
        "keep-last=9,track=writes"
    };
    let label = std::env::var("STARLING_BACKUP").unwrap_or(usual.into());
    bench.update(&format!("--force --stop-grace-period 5m --label-add starling.snapshot=max-pause=2m --label-add starling.backup={label}"))?;
    println!();
    let parts = std::env::var("STARLING_PARTS")?;
    for part in parts.split(' ') {
        match part {
            "backups" => bench.backups()?,
            "rounds" => bench.rounds()?,
            "sync" => bench.sync()?,
            _ => bail!("the parts are backups, rounds and sync"),
        }
    }
    bench.swarm.take_down()
}
