//! The service `db` on one of two workers, with a few files in the volume `data` and a destination for backups.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::reboots::ALLOWED;
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::{Cluster, Host, IMAGE, eventually};
use test_support::DEADLINE;

use super::{Mode, Way};
use crate::standbys::hosts::Swarm;

/// The size of the file `table`, by which its copies are found.
const SIZE: u64 = 1_000_000;
/// At each stop, it saves a line without a sync, and then says so outside of the volume.
const SCRIPT: &str = "trap 'echo saved >>/data/farewells; echo saved >>/shared/farewells; exit' TERM; sleep 100000 & wait";
const DESCRIBE: &str = "stat -c '%N %F %a %u %h' files/*; sha256sum files/*";

pub(super) struct Site {
    pub(super) swarm: Swarm,
    pub(super) mode: Mode,
    pub(super) way: Way,
}

impl Site {
    pub(super) fn start(mode: Mode, way: Way) -> Result<Site> {
        let hosts = Cluster::builder().managers(1).workers(2);
        let swarm = Swarm::of(hosts.daemon_args(&ALLOWED), 0)?;
        swarm.cluster.load_image()?;
        // A stall of a busy machine must not count as the loss of a host.
        swarm.cli("swarm update --dispatcher-heartbeat 5s")?;
        fs::write(swarm.shared("farewells"), "")?;
        let site = Site { swarm, mode, way };
        let label = site.label("").map(|it| format!("--label {it}"));
        let flags = format!(
            "--mount src=data,dst=/data --workdir /data --restart-delay 200ms {} {IMAGE}",
            label.unwrap_or_default()
        );
        site.swarm.create("db", &flags, SCRIPT)?;
        site.run(&format!(
            "mkdir -p files; cd files; head -c {SIZE} /dev/urandom >table; echo small >note; chmod 640 note; chown 999 note
             ln -f note link; ln -sf table symlink; sync table note ."
        ))?;
        Ok(site)
    }

    /// Only a failover is automatic, so that no other way is taken by accident.
    pub(super) fn label(&self, more: &str) -> Option<String> {
        let failover = if self.way == Way::Failover {
            "auto"
        } else {
            "manual"
        };
        Some(format!(
            "starling.standby={},failover={failover}{more}",
            self.mode.option()?
        ))
    }

    pub(super) fn manager(&self) -> &Host {
        self.swarm.cluster.host("m1")
    }

    pub(super) fn cli(&self, line: &str) -> Result<String> {
        self.manager().cli_words(line, &[])
    }

    /// The primary, and the other worker.
    pub(super) fn workers(&self) -> Result<(&Host, &Host)> {
        let primary = self.swarm.primary("data")?;
        let other = self
            .swarm
            .cluster
            .workers()
            .find(|it| it.name() != primary.name());
        Ok((primary, other.context("no other worker")?))
    }

    /// Runs a script in the task, once there is one. It may be repeated.
    pub(super) fn run(&self, script: &str) -> Result<String> {
        eventually("the task runs the script", DEADLINE, || {
            let primary = self.swarm.primary("data")?;
            let task = primary.cli_words("ps -q", &[])?;
            primary.cli(&["exec", task.trim(), "sh", "-ec", script])
        })
    }

    /// The files, as the task sees them.
    pub(super) fn describe(&self) -> Result<String> {
        self.run(DESCRIBE)
    }

    pub(super) fn has(&self, expected: &str) -> Result<()> {
        let found = self.describe()?;
        ensure!(
            found == expected,
            "the task has\n{found}\nin place of\n{expected}"
        );
        Ok(())
    }

    /// Waits until the standby, if there is one, has all that was written before this call.
    pub(super) fn is_copied(&self) -> Result<()> {
        if self.mode.is_sync() {
            self.run("sync . files")?;
            let is_in_step =
                |it: &serde_json::Value| it["Standbys"]["Members"][0]["InStep"] == true;
            self.swarm
                .claim("data", "the standby is in step", &is_in_step)?;
        } else if self.mode.has_standby() {
            self.swarm.copied("data", 1)?;
        }
        Ok(())
    }

    pub(super) fn while_stopped<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.cli("service scale -d db=0")?;
        eventually("the task has stopped", DEADLINE, || {
            ensure!(
                self.swarm.primary("data")?.container_processes().is_empty(),
                "it runs"
            );
            Ok(())
        })?;
        let result = work()?;
        self.cli("service scale -d db=1")?;
        self.run("true").map(|_| result)
    }

    /// Returns its ID.
    pub(super) fn back_up(&self) -> Result<String> {
        sh(
            self.manager(),
            "[ -d backups ] || { mkdir backups; echo correct horse battery | starling backup set $PWD/backups --passphrase-file -; }",
        )?;
        let before = self.cli("volume backup ls -q data").unwrap_or_default();
        self.cli("volume backup create data")?;
        let all = self.cli("volume backup ls -q data")?;
        let new = all.lines().find(|id| !before.contains(id));
        new.map(str::to_owned).context("no new backup")
    }

    /// Overwrites a part of the standby's table, and returns its path. A disk's own errors leave the time alone.
    pub(super) fn damage_standby(&self, keeps_time: bool) -> Result<PathBuf> {
        let standby = self.workers()?.1;
        let found = sh(
            standby,
            &format!("find data/standbys -type f -size {SIZE}c"),
        )?;
        let path = standby.dir().join(found.lines().next().context("no copy")?);
        let file = File::options().write(true).open(&path)?;
        let time = file.metadata()?.modified()?;
        file.write_all_at(b"damaged", SIZE / 2)?;
        if keeps_time {
            file.set_modified(time)?;
        }
        Ok(path)
    }
}
