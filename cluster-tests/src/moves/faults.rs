//! Moves with and without a fault. Each ends with a check of the claim, the task and all acknowledged commits.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use test_support::DEADLINE;

use super::holds::Held;
use super::load::now;
use super::{Load, SERVICE, VOLUME};
use crate::hosts::registries::sh;
use crate::hosts::service::settled;
use crate::hosts::{Host, eventually};

const NO_SPACE: &str = "No space left on device";
/// What the reason of a move says instead.
const FULL: &str = "disk is full";
/// The leader may learn of the disk before the copy fails.
const NEARLY_FULL: &str = "disk nearly full";

/// The steps of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// In the middle of the first copy.
    Copying,
    /// The task has its stop signal, and still runs.
    Stopping,
    /// In the middle of the last copy.
    Finishing,
    /// The copy is complete, and the switch of the claim is not committed.
    Switching,
    /// The claim is switched, and the new task has not opened the database.
    Starting,
}

/// What is killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Victim {
    /// The source's daemon, which starts again at once.
    Source,
    /// The receiver's daemon, which starts again at once.
    Receiver,
    /// The source's daemon, supervisor and containers. They stay away until the node is down.
    AllOfSource,
    /// The same on the receiver.
    AllOfReceiver,
    /// The leader, which stays away until the move has ended.
    Leader,
}

impl Load<'_> {
    /// Moves the volume to the other worker. Returns what the command printed, and the pause that the clients saw.
    pub fn plain_move(&self) -> Result<(String, Duration)> {
        let (source, receiver) = self.database.source_and_receiver()?;
        let begin = now();
        let last_move = || anyhow::Ok(self.database.claim()?["Move"]["ID"].take());
        let before = last_move()?;
        // A request may meet an election. A move that began gets no second attempt.
        let said = eventually("the move is requested", DEADLINE, || {
            let manager = self.database.cluster.follower()?;
            match manager.cli_words("volume move", &[VOLUME, receiver.name()]) {
                Err(error) if last_move()? == before => Err(error),
                outcome => Ok(outcome),
            }
        })??;
        let expected = format!(
            "moved {VOLUME} from {} to {}",
            source.name(),
            receiver.name()
        );
        ensure!(said.contains(&expected), "{said}");
        let moved = self.outcome(source, receiver)?;
        ensure!(moved["Phase"] == "done", "{moved}");
        Ok((said.trim().into(), self.longest_pause(begin)))
    }

    /// Kills a daemon at a step of a move. Returns how the move ended: it may fail, unless only the leader died.
    pub fn kill_at(&self, step: Step, victim: Victim) -> Result<String> {
        let cluster = &self.database.cluster;
        let held = Held::at(self.database, step)?;
        let host = match victim {
            Victim::Source | Victim::AllOfSource => held.source,
            Victim::Receiver | Victim::AllOfReceiver => held.receiver,
            Victim::Leader => held.leader,
        };
        match victim {
            Victim::AllOfSource | Victim::AllOfReceiver => host.kill_all()?,
            _ => host.kill_daemon()?,
        }
        held.release()?;
        match victim {
            Victim::Source | Victim::Receiver => {}
            Victim::AllOfSource | Victim::AllOfReceiver => {
                eventually("the node is down", self.database.limit, || {
                    let nodes = cluster.nodes()?;
                    let status = &nodes.get(host.name()).context("it is not listed")?["Status"];
                    ensure!(status["State"] == "down", "{status}");
                    Ok(())
                })?;
            }
            Victim::Leader => {
                let moved = self.end_of_move()?;
                ensure!(
                    moved["Phase"] == "done",
                    "the next leader did not finish it: {moved}"
                );
            }
        }
        host.start()?;
        let moved = self.outcome(held.source, held.receiver)?;
        let text = |key| moved[key].as_str().unwrap_or_default();
        Ok(format!("{} {}", text("Phase"), text("Error")).trim().into())
    }

    /// Moves the volume from `w1` to `w2`, whose disk gets full during the first copy. An import there fails too.
    pub fn full_disk_at_first_copy(&self) -> Result<()> {
        let (source, receiver) = self.database.source_and_receiver()?;
        // Too little for the volume, but enough for the node to take tasks.
        leave_free(receiver, 10_000_000 + 1_250_000 * self.database.scale)?;
        let manager = self.database.cluster.follower()?;
        let refusal = manager.cli_refuses("volume move", &[VOLUME, receiver.name()])?;
        ensure!(refusal.contains(FULL), "{refusal}");
        let archive = self.database.archive().display().to_string();
        let refusal = receiver.cli_refuses("volume import other", &[&archive])?;
        ensure!(refusal.contains("reserve for running tasks"), "{refusal}");
        sh(receiver, "test ! -e data/volumes/other")?;
        self.fails_for_lack_of_space(source, receiver)
    }

    /// Moves the volume from `w1` to `w2`, whose disk gets full when the task is already stopping.
    pub fn full_disk_at_last_copy(&self) -> Result<()> {
        let held = Held::at(self.database, Step::Stopping)?;
        let import = format!("volume import --force {VOLUME}");
        let archive = self.database.archive().display().to_string();
        eventually("a moving volume is not replaced", DEADLINE, || {
            let refusal = held.leader.cli_refuses(&import, &[&archive])?;
            ensure!(refusal.contains("is being moved"), "{refusal}");
            Ok(())
        })?;
        fill(held.receiver)?;
        held.release()?;
        self.fails_for_lack_of_space(held.source, held.receiver)
    }

    /// The disk stays full until the database runs again.
    fn fails_for_lack_of_space(&self, source: &Host, receiver: &Host) -> Result<()> {
        let moved = self.outcome(source, receiver)?;
        let error = moved["Error"].to_string();
        ensure!(
            error.contains(FULL) || error.contains(NEARLY_FULL),
            "{moved}"
        );
        sh(receiver, "rm -f data/ballast data/ballast-rest")?;
        eventually("the new host takes tasks again", DEADLINE, || {
            let info = self
                .database
                .cluster
                .leader()?
                .api()
                .get("/info")?
                .to_string();
            ensure!(!info.contains("nearly full"), "{info}");
            Ok(())
        })
    }

    fn end_of_move(&self) -> Result<Value> {
        eventually("the move has ended", self.database.limit, || {
            let moved = self.database.claim()?["Move"].take();
            ensure!(
                moved["Phase"] == "done" || moved["Phase"] == "failed",
                "{moved}"
            );
            Ok(moved)
        })
    }

    /// Checks that the database runs with all its rows where the move says, and that the other worker has only a retired
    /// copy, which is then removed. Returns the move.
    fn outcome(&self, source: &Host, receiver: &Host) -> Result<Value> {
        let (database, moved) = (self.database, self.end_of_move()?);
        let is_done = moved["Phase"] == "done";
        let (owner, other) = if is_done {
            (receiver, source)
        } else {
            (source, receiver)
        };
        database.cluster.wait_all_ready()?;
        let claim = database.claim()?;
        ensure!(claim["Host"] == owner.name(), "{claim}");
        eventually("the task runs with its volume", database.limit, || {
            let tasks = settled(&database.cluster.leader()?.api(), SERVICE, 1, DEADLINE)?;
            ensure!(tasks[0]["NodeID"] == claim["NodeID"], "{}", tasks[0]);
            Ok(())
        })?;
        self.verify()
            .with_context(|| format!("after the move {moved}"))?;
        let left = eventually("the other worker has cleaned up", DEADLINE, || {
            let left = other.cli_words("volume ls -q", &[])?;
            let names = Vec::from_iter(left.lines());
            ensure!(
                names.len() == usize::from(is_done) && !names.contains(&VOLUME),
                "{left}"
            );
            let staged = sh(other, "ls -A data/incoming 2>/dev/null || true")?;
            ensure!(staged.trim().is_empty(), "{staged}");
            Ok(left)
        })?;
        if let Some(retired) = left.lines().next() {
            sh(
                other,
                &format!("test -s data/volumes/{retired}/_data/PG_VERSION"),
            )?;
            eventually("the retired copy is removed", DEADLINE, || {
                other.cli_words("volume rm", &[retired])
            })?;
        }
        Ok(moved)
    }
}

/// Fills the disk of `w2`, but for so many bytes. It is never fuller meanwhile, because a node that has seen a full disk
/// needs more free space to take tasks again.
fn leave_free(host: &Host, bytes: u32) -> Result<()> {
    let size = format!("$(($(stat -f -c '%a * %S' data) - {bytes}))");
    let script = format!("mountpoint -q data; fallocate -l {size} data/ballast");
    sh(host, &script).map(drop)
}

/// Fills the disk of `w2`. `fallocate` takes most of the space without writing it.
fn fill(host: &Host) -> Result<()> {
    let script = "mountpoint -q data; fallocate -l $(stat -c %s disk) data/ballast || true
         dd if=/dev/zero of=data/ballast-rest bs=4k 2>&1 || true";
    let said = sh(host, script)?;
    ensure!(said.contains(NO_SPACE), "{said}");
    Ok(())
}
