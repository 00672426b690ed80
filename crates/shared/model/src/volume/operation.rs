//! What is being done with a claimed volume, and what has to wait for that.
//!
//! | To begin | During a move | During a failover | During a backup |
//! |---|---|---|---|
//! | [`Intent::Backup`] | no | no | no |
//! | [`Intent::Change`] | no | no | yes |
//! | [`Intent::Choose`] | no | yes, and the failover fails | yes |
//!
//! A backup never causes a move or a failover to be refused. A move is recorded and waits for the backup's end, and a
//! change of the claim ends the backup. So a claim may store a backup's run beside a move or a failover, and its
//! operation is then the move or the failover.

use crate::Claim;
use crate::volume::backup::{self as volume_backup, Run};
use crate::volume::moves::{Move, Phase};
use crate::volume::standby::Failover;

/// The operation in progress on a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation<'a> {
    /// Until the switch or the failure.
    Move(&'a Move),
    /// Until the takeover or the failure.
    Failover(&'a Failover),
    /// Until the backup is saved and pruned, or has failed.
    Backup(&'a Run),
}

/// What someone wants to do with a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intent {
    /// Begin a backup.
    Backup,
    /// Begin a move or a failover, change the standbys, or give up the claim.
    Change,
    /// Continue with other data, as an operator has decided: a standby, another copy, a backup or an archive.
    Choose,
}

impl Operation<'_> {
    fn excludes(self, intent: Intent) -> bool {
        match self {
            Operation::Move(_) => true,
            Operation::Failover(_) => intent != Intent::Choose,
            Operation::Backup(_) => intent == Intent::Backup,
        }
    }

    fn stops_tasks(self) -> bool {
        use volume_backup::Phase::{Snapshot, Stopping};
        match self {
            Operation::Move(moving) => moving.phase >= Phase::Stopping,
            // A failover does not stop the writers itself: the end of their lease does, or the operator.
            Operation::Failover(_) => false,
            Operation::Backup(run) => run.stops && matches!(run.phase, Stopping | Snapshot),
        }
    }
}

impl Claim {
    /// Its move, until the switch or the failure.
    pub fn moving(&self) -> Option<&Move> {
        self.moved.as_deref().filter(|last| last.is_under_way())
    }

    /// Its failover, until that has succeeded or failed.
    pub fn failing_over(&self) -> Option<&Failover> {
        let last = self.standbys.as_ref()?.failover.as_ref();
        last.filter(|last| last.is_under_way())
    }

    /// Its backup in progress.
    pub fn backup_run(&self) -> Option<&Run> {
        self.backups.as_ref()?.run.as_ref()
    }

    /// What is being done with the volume.
    pub fn operation(&self) -> Option<Operation<'_>> {
        (self.moving().map(Operation::Move))
            .or(self.failing_over().map(Operation::Failover))
            .or(self.backup_run().map(Operation::Backup))
    }

    /// Whether its operation allows `intent` now.
    pub fn allows(&self, intent: Intent) -> bool {
        self.operation().is_none_or(|now| !now.excludes(intent))
    }

    /// Why its operation does not allow `intent`, and what to do about that.
    pub fn objection(&self, intent: Intent) -> Option<String> {
        let volume = &self.volume;
        Some(match self.operation().filter(|now| now.excludes(intent))? {
            Operation::Move(Move { to, .. }) => format!(
                "volume {volume} is being moved to {to}: wait for the move, or run 'starling volume move --cancel {volume}'"
            ),
            Operation::Failover(Failover { to, .. }) => format!(
                "volume {volume} is failing over to {}: wait until that has ended",
                to.host
            ),
            Operation::Backup(_) => format!("volume {volume} is already being backed up"),
        })
    }

    /// The operation because of which no task may use the volume. That may be a backup for which a move waits.
    pub fn paused_for(&self) -> Option<Operation<'_>> {
        let backup = self.backup_run().map(Operation::Backup);
        let mut both = backup.into_iter().chain(self.operation());
        both.find(|operation| operation.stops_tasks())
    }

    /// Whether no task may use the volume.
    pub fn is_paused(&self) -> bool {
        self.paused_for().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Timestamp;
    use crate::volume::moves::Progress;
    use crate::volume::standby::Member;

    fn claim(moving: Option<Phase>, fails_over: bool, backup_stops: Option<bool>) -> Claim {
        let mut claim = crate::volume::claim::tests::claim();
        let (since, error) = (Timestamp(0), String::new);
        claim.moved = moving.map(|phase| {
            Box::new(Move {
                id: "m".into(),
                receiver: "b".into(),
                from: "a".into(),
                to: "b".into(),
                phase,
                progress: Progress::default(),
                copied: false,
                since,
                stopped_at: None,
                error: error(),
                fault: None,
                undoes: None,
            })
        });
        claim.standbys.get_or_insert_default().failover = fails_over.then(|| Failover {
            id: "f".into(),
            from: "a".into(),
            to: Member {
                id: "s".into(),
                node: "b".into(),
                host: "b".into(),
            },
            is_forced: false,
            since,
            age: None,
            error: error(),
        });
        claim.backups.get_or_insert_default().run = backup_stops.map(|stops| Run {
            id: "r".into(),
            node: "a".into(),
            began: since,
            stops,
            phase: volume_backup::Phase::Snapshot,
            progress: volume_backup::Progress::default(),
            since,
        });
        claim
    }

    #[test]
    fn each_operation_allows_what_the_table_says() {
        for (claim, allowed) in [
            (claim(None, false, None), [true, true, true]),
            (claim(Some(Phase::Starting), false, None), [true; 3]),
            (claim(None, false, Some(false)), [false, true, true]),
            (claim(None, true, None), [false, false, true]),
            (claim(None, true, Some(false)), [false, false, true]),
            (claim(Some(Phase::Waiting), false, Some(false)), [false; 3]),
        ] {
            let intents = [Intent::Backup, Intent::Change, Intent::Choose];
            assert_eq!(intents.map(|it| claim.allows(it)), allowed, "{claim:?}");
            assert_eq!(intents.map(|it| claim.objection(it).is_none()), allowed);
        }
    }

    #[test]
    fn an_import_is_refused_during_a_move() {
        let claim = claim(Some(Phase::Copying), false, None);
        let import = crate::volume::restore::Import {
            claim: &claim,
            node: &crate::volume::claim::tests::node("w1"),
            force: true,
            is_lost: false,
            is_in_doubt: false,
            awaits_nodes: false,
        };
        let refusal = import.replaces_claim().unwrap_err();
        assert!(refusal.contains("is being moved to b"), "{refusal}");
    }

    #[test]
    fn tasks_stop_for_the_last_pass_and_for_a_backup_that_asks_for_it() {
        assert!(!claim(Some(Phase::Copying), false, None).is_paused());
        assert!(!claim(None, true, Some(false)).is_paused());
        let last_pass = claim(Some(Phase::Stopping), false, None);
        assert!(matches!(last_pass.paused_for(), Some(Operation::Move(_))));
        let behind = claim(Some(Phase::Waiting), false, Some(true));
        assert!(matches!(behind.paused_for(), Some(Operation::Backup(_))));
    }
}
