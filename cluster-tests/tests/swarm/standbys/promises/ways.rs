//! The ways in which a copy becomes the volume.

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::reboots::obey_during;
use cluster_tests::hosts::{Host, eventually};
use test_support::DEADLINE;

use super::Way;
use super::site::Site;
use crate::standbys::hosts::is_set;

impl Site {
    /// Returns whether a copy has become the volume. The standby of a lost primary may refuse that, and is then alone.
    pub(super) fn tries_way(&self, lose: &dyn Fn(&Host) -> Result<()>) -> Result<bool> {
        let (primary, other) = self.workers()?;
        match self.way {
            Way::Move => self.moves_to(other)?,
            Way::Reboot => {
                let pause = if self.mode.has_standby() {
                    ""
                } else {
                    "--accept-pause"
                };
                let line = format!("node reboot {pause} {}", primary.name());
                // A host that shut down after its manager is listed as ready before it has a session again.
                eventually("the reboot would begin", DEADLINE, || {
                    self.cli(&format!("{line} --dry-run"))
                })?;
                ensure!(obey_during(&self.swarm.cluster, || self.cli(&line))? == [primary.name()]);
                ensure!(!self.mode.has_standby() || self.workers()?.0.name() == other.name());
            }
            Way::Failover => {
                lose(primary)?;
                let claim = self.swarm.claim("data", "the leader has decided", &|it| {
                    let copy = &it["Standbys"]["Members"][0];
                    let is_unusable = copy["Reachable"] == true && copy["Age"].is_null();
                    it["Host"] == other.name()
                        || (is_unusable && is_set(&it["Standbys"]["Obstacle"]))
                })?;
                return Ok(claim["Host"] == other.name());
            }
            Way::Use if self.mode.has_standby() => {
                lose(primary)?;
                self.swarm
                    .claim("data", "the primary is down", &|it| it["Status"] == "down")?;
                let used = self.cli(&format!("volume use --force data {}:standby", other.name()));
                return Ok(used.inspect_err(|error| println!("{error:#}")).is_ok());
            }
            Way::Use => {
                self.moves_to(other)?;
                self.changes_table()?;
                let old = eventually("the old copy is listed", DEADLINE, || {
                    let list = self.cli("volume copies -q data")?;
                    let old = list
                        .lines()
                        .find(|it| it.starts_with(&format!("{}:", primary.name())));
                    old.map(str::to_owned).context(list.clone())
                })?;
                self.cli(&format!("volume use data {old}"))?;
            }
            Way::Restore => {
                let backup = self.back_up()?;
                self.changes_table()?;
                self.restores(&backup)?;
            }
        }
        Ok(true)
    }

    /// A lost primary stays off.
    pub(super) fn takes_way(&self) -> Result<()> {
        ensure!(
            self.tries_way(&Host::crash)?,
            "the standby has not taken over"
        );
        Ok(())
    }

    pub(super) fn restores(&self, backup: &str) -> Result<()> {
        let line = format!("volume backup restore --force --id {backup} data");
        // The ended task may still hold the volume.
        self.while_stopped(|| eventually(&line, DEADLINE, || self.cli(&line)).map(drop))
    }

    pub(super) fn changes_table(&self) -> Result<()> {
        self.run("echo later >>files/table; sync files/table")
            .map(drop)
    }

    fn moves_to(&self, host: &Host) -> Result<()> {
        self.cli(&format!("volume move data {}", host.name()))
            .map(drop)
    }

    /// Starts the hosts that are off, and waits for the standby.
    pub(super) fn recovers(&self) -> Result<()> {
        let cluster = &self.swarm.cluster;
        cluster
            .hosts()
            .filter(|it| !it.is_up())
            .try_for_each(Host::start)?;
        cluster.wait_all_ready()?;
        self.is_copied()
    }
}
