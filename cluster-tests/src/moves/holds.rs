//! Holds a move at one of its steps, from outside of the daemons.

use std::fs;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;

use super::{Database, Step, VOLUME};
use crate::hosts::registries::sh;
use crate::hosts::{Host, eventually};

/// The port on which a source serves its volume.
const PORT: u16 = 2378;
/// The bytes that the receiver gets before a copy is held: more than a handshake, and less than the changed data.
const QUOTA: u32 = 300_000;
/// The bytes that the volume gains while its task is stopping, so that the last copy has work and needs room.
const GROWTH: u32 = 2_000_000;

/// A move that cannot get past a step.
pub(super) struct Held<'a> {
    database: &'a Database,
    pub(super) source: &'a Host,
    pub(super) receiver: &'a Host,
    /// The leader when the step was reached.
    pub(super) leader: &'a Host,
    /// Managers that are stopped with SIGSTOP.
    halted: Vec<&'a Host>,
}

impl<'a> Held<'a> {
    /// Starts a move to the other worker, and returns when it is held at `step`.
    pub(super) fn at(database: &'a Database, step: Step) -> Result<Held<'a>> {
        let (source, receiver) = database.source_and_receiver()?;
        let (leader, halted) = (database.cluster.leader()?, Vec::new());
        let mut held = Held {
            database,
            source,
            receiver,
            leader,
            halted,
        };
        match step {
            Step::Copying => held.limit_copy()?,
            Step::Starting => fs::write(database.gate("hold-start"), "")?,
            _ => fs::write(database.gate("hold-stop"), "")?,
        }
        database.cli(&format!(
            "volume move --detach {VOLUME} {}",
            receiver.name()
        ))?;
        match step {
            Step::Copying => held.wait_for_copy("copying")?,
            Step::Starting => held.wait_for_task("start", "starting")?,
            _ => {
                held.wait_for_task("stop", "stopping")?;
                let file = format!("data/volumes/{VOLUME}/_data/growth");
                sh(source, &format!("head -c {GROWTH} /dev/urandom >>{file}"))?;
            }
        }
        if matches!(step, Step::Finishing | Step::Switching) {
            held.limit_copy()?;
            held.open_gate()?;
            held.wait_for_copy("finishing")?;
        }
        held.leader = database.cluster.leader()?;
        if step == Step::Switching {
            held.finish_without_quorum()?;
        }
        Ok(held)
    }

    fn limit_copy(&self) -> Result<()> {
        let rule = format!("tcp sport {PORT} quota over {QUOTA} bytes counter drop");
        let chain = format!("chain input {{ type filter hook input priority -10; {rule}; }}");
        sh(
            self.receiver,
            &format!("nft 'table inet hold {{ {chain}; }}'"),
        )
        .map(drop)
    }

    fn free_copy(&self) -> Result<()> {
        sh(
            self.receiver,
            "nft 'add table inet hold; delete table inet hold'",
        )
        .map(drop)
    }

    fn open_gate(&self) -> Result<()> {
        for name in ["hold-start", "hold-stop"].map(|name| self.database.gate(name)) {
            if name.exists() {
                fs::remove_file(name)?;
            }
        }
        Ok(())
    }

    fn wait_for(&self, phase: &str, is_held: impl Fn() -> Result<bool>) -> Result<()> {
        eventually(
            &format!("the move is held in the phase {phase}"),
            self.database.limit,
            || {
                let is_held = is_held()?;
                let claim = self.database.claim()?;
                ensure!(is_held && claim["Move"]["Phase"] == phase, "{claim}");
                Ok(())
            },
        )
    }

    fn wait_for_copy(&self, phase: &str) -> Result<()> {
        self.wait_for(phase, || {
            Ok(!sh(self.receiver, "nft list table inet hold")?.contains("counter packets 0 "))
        })
    }

    fn wait_for_task(&self, point: &str, phase: &str) -> Result<()> {
        let sign = self.database.gate(&format!("at-{point}"));
        // That of an earlier move. A task that is held writes it again.
        if sign.exists() {
            fs::remove_file(&sign)?;
        }
        self.wait_for(phase, || Ok(sign.exists()))
    }

    /// Lets the receiver complete its copy while the leader cannot commit the switch.
    fn finish_without_quorum(&mut self) -> Result<()> {
        for manager in self.database.cluster.managers() {
            if manager.name() != self.leader.name() {
                manager
                    .daemon()
                    .context("a manager is down")?
                    .signal(Signal::SIGSTOP)?;
                self.halted.push(manager);
            }
        }
        self.free_copy()?;
        eventually(
            "the new host has sealed its copy",
            self.database.limit,
            || sh(self.receiver, &format!("ls -d data/incoming/{VOLUME}/*")),
        )
        .map(drop)
    }

    /// Lets the move go on.
    pub(super) fn release(&self) -> Result<()> {
        for daemon in self.halted.iter().filter_map(|manager| manager.daemon()) {
            daemon.signal(Signal::SIGCONT)?;
        }
        self.free_copy()?;
        self.open_gate()
    }
}
