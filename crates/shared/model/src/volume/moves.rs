//! Moves of claimed volumes between nodes: their replicated state, the orders for the nodes, and the nodes' reports.
//!
//! The receiver copies the volume while its tasks run, and again after they have stopped. One change then gives the claim
//! to the receiver, with the move's ID as its mark. Until that change, a failure leaves the claim as it was.
//!
//! A move switches a claim in one log entry, and gives it a new mark. The store refuses the last pass and the switch
//! while a task uses the volume. It also refuses to assign such a task between the two, and refuses reports about another
//! move or pass. A receiver deletes a verified copy only on the leader's order.

use crate::service::RegistryAuth;
use crate::{Claim, MoveId, NodeId, Timestamp};
use notation::reason::released;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The characters of a move's ID in the name of a retired copy.
const NAME_SUFFIX: usize = 8;
/// The characters of the volume's name in the name of a retired copy, which must fit a directory entry of 255 bytes.
const NAME_PREFIX: usize = 230;

/// The current or last move of a volume. Volumes that share a task move together, with the same ID and phase.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// Its ID.
    pub id: MoveId,
    /// The node that gets the volume.
    pub receiver: NodeId,
    /// The host name of the source when the move was requested.
    pub from: String,
    /// The host name of the receiver when the move was requested.
    pub to: String,
    /// How far it is.
    pub phase: Phase,
    /// The progress of the current or last pass.
    pub progress: Progress,
    /// Whether the receiver has completed that pass.
    pub copied: bool,
    /// When the phase or the progress last changed.
    pub since: Timestamp,
    /// When the tasks were told to stop; absent if none ran.
    pub stopped_at: Option<Timestamp>,
    /// Why it failed, or what is wrong after the switch.
    pub error: String,
    /// What made the move fail. Absent if it has not failed, or if the swarm then had a manager of 0.4.0 or earlier.
    pub fault: Option<Fault>,
    /// The earlier move that this one reverses, if it takes the volume back to that move's source.
    pub undoes: Option<Undone>,
}

/// A move after which tasks did not start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Undone {
    /// Its ID.
    pub id: MoveId,
    /// Its receiver.
    pub node: NodeId,
    /// Why the tasks did not start there.
    pub error: String,
}

/// What has made a move fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The source has reported an error.
    Source,
    /// The receiver has reported an error.
    Receiver,
    /// An operator has canceled it.
    Canceled,
    /// The leader has ended it.
    Other,
}

/// The phases of a move, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Its nodes are busy with other moves, or a backup of it runs.
    Waiting,
    /// The first pass, while the tasks run.
    Copying,
    /// The tasks are being stopped.
    Stopping,
    /// The last pass, which ends with a verified copy on the receiver's disk.
    Finishing,
    /// The claim is on the receiver, where the tasks are being started.
    Starting,
    /// The move has succeeded.
    Done,
    /// The move has ended before the switch.
    Failed,
}

impl Phase {
    /// The name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Phase::Waiting => "waiting",
            Phase::Copying => "copying",
            Phase::Stopping => "stopping",
            Phase::Finishing => "finishing",
            Phase::Starting => "starting",
            Phase::Done => "done",
            Phase::Failed => "failed",
        }
    }

    /// The pass that the nodes have orders for.
    pub fn pass(self) -> Option<Pass> {
        match self {
            Phase::Copying | Phase::Stopping => Some(Pass::First),
            Phase::Finishing => Some(Pass::Last),
            _ => None,
        }
    }
}

impl Move {
    /// The error of a move that an operator has canceled.
    pub const CANCELED: &str = "the move was canceled";

    /// The error for what one of the two hosts has reported.
    pub fn error_on(host: &str, why: &str) -> String {
        format!("on {host}: {why}")
    }

    /// Whether the move has failed in a way that another receiver may avoid. If tasks were already stopped for it,
    /// only an error of the receiver itself justifies stopping them again.
    pub fn may_succeed_elsewhere(&self) -> bool {
        let of_older_manager = || match &self.error {
            error if released::move_failed_on(error, &self.to) => Fault::Receiver,
            error if released::move_failed_on(error, &self.from) => Fault::Source,
            error if released::move_was_canceled(error) => Fault::Canceled,
            _ => Fault::Other,
        };
        self.phase == Phase::Failed
            && match self.fault.unwrap_or_else(of_older_manager) {
                Fault::Receiver => true,
                Fault::Other => self.stopped_at.is_none(),
                Fault::Source | Fault::Canceled => false,
            }
    }

    /// Whether it can still fail: the claim has not been switched.
    pub fn is_under_way(&self) -> bool {
        self.phase < Phase::Starting
    }

    /// How long the tasks did not run, once they run on the receiver.
    pub fn pause(&self) -> Option<Duration> {
        let has_ended = self.phase == Phase::Done && self.error.is_empty();
        let stopped_at = self.stopped_at.filter(|_| has_ended)?;
        Some(self.since.since(stopped_at))
    }
}

/// A copy of the volume that a move has left on a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leftover {
    /// The move.
    pub id: MoveId,
    /// The node.
    pub node: NodeId,
    /// Its host name.
    pub host: String,
    /// The claim's mark before the move.
    pub mark: String,
    /// Whether a standby got all writes of this copy, by a last round or with `sync=write`. Its host then deletes it
    /// once it has the data back as a standby.
    pub is_handed_over: bool,
    /// Present if the copy expires.
    pub spare: Option<Spare>,
}

/// The record that a retired copy has no acknowledged write of its own. Only a completed move leaves such a copy, or a
/// failover with `sync=write` to a standby in step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Spare {
    /// When the claim left it.
    pub since: Timestamp,
    /// The mark of the copy that has all its writes. Only a switch that leaves a spare copy itself passes that on, so
    /// after any other change of the claim, the record no longer counts.
    pub of: crate::Mark,
    /// Whether its node is to delete it.
    pub is_expired: bool,
}

/// How long a spare copy stays, unless its room is needed. It outlasts a weekend and a short holiday.
pub const SPARE_LIFE: Duration = Duration::from_secs(7 * 24 * 3600);

/// What a node does with a copy that it has retired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It keeps the copy until an operator decides.
    Kept,
    /// It records the copy's state, so that it can tell later whether anything has changed it.
    Spare,
    /// It deletes the copy, if that is unchanged and was never mounted.
    Expired,
}

impl Leftover {
    /// The name that the former source gives its copy of `volume`.
    pub fn name(&self, volume: &str) -> String {
        retired_name(volume, self.id.as_str())
    }
}

/// The name of a retired copy of `volume`. `id` tells it from others.
pub fn retired_name(volume: &str, id: &str) -> String {
    let volume: String = volume.chars().take(NAME_PREFIX).collect();
    let suffix: String = id.chars().rev().take(NAME_SUFFIX).collect();
    format!("{volume}.retired-{suffix}")
}

impl Claim {
    /// The record of one of its retired copies, if that still has no write that the claimed copy lacks.
    pub fn spare<'a>(&self, copy: &'a Leftover) -> Option<&'a Spare> {
        copy.spare.as_ref().filter(|it| it.of == self.mark)
    }

    /// Whether the claim's node is known only from the swarm's backup that was restored at `epoch`, so that the
    /// volume may have moved since. A switch of the claim proves its node. So does a move that is under way or has
    /// discarded a copy: a restore ends all moves and clears `discarded`, so that move was allowed to begin afterwards.
    /// Other changes, such as those of standbys and backups, say nothing about where the volume is.
    pub fn is_unproven(&self, epoch: u64) -> bool {
        self.meta.version <= epoch && self.moving().is_none() && self.discarded.is_empty()
    }

    /// Prepares a claim from a backup for a restored swarm. A move that was under way may have switched
    /// since, so the receiver gets no order to delete its copy. A backup of the volume is neither continued nor begun for
    /// an old request.
    pub fn restore(&mut self) {
        const WHY: &str = "the swarm was restored from a backup";
        self.discarded.clear();
        // The claimed copy may have been lost or replaced since the backup.
        self.retired.iter_mut().for_each(|it| it.spare = None);
        if let Some(standbys) = &mut self.standbys {
            standbys.restore(WHY);
        }
        if let Some(backups) = &mut self.backups {
            let since = backups.run.as_ref().map(|it| it.since);
            backups.end_run(None, Some(WHY.into()), since.unwrap_or_default());
            backups.requested = None;
        }
        if let Some(moving) = self.moved.as_mut().filter(|it| it.is_under_way()) {
            moving.phase = Phase::Failed;
            moving.error = WHY.into();
        }
    }
}

/// A step of a move. Each names the move, so a late one is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MoveChange {
    /// Begins the move of claims that are on one node. Refused if one of them is being moved.
    Begin {
        /// The new move.
        id: MoveId,
        /// Its volumes.
        volumes: Vec<String>,
        /// The node that gets them.
        receiver: NodeId,
    },
    /// Like [`MoveChange::Begin`], for a move that undoes the last one. Refused if there has been another since.
    Undo {
        /// The new move.
        id: MoveId,
        /// Its volumes.
        volumes: Vec<String>,
        /// The node that gets them back.
        receiver: NodeId,
        /// The last move.
        undone: Undone,
    },
    /// Records the receiver's progress with one volume. Refused unless the move is in that pass.
    Progress {
        /// The move.
        id: MoveId,
        /// The volume.
        volume: String,
        /// The pass.
        pass: Pass,
        /// How far it is.
        progress: Progress,
        /// Whether it is complete.
        copied: bool,
    },
    /// Takes all volumes of the move to the next phase, or to [`Phase::Failed`]. Refused unless its conditions hold.
    /// [`Phase::Starting`] switches the claims.
    Enter {
        /// The move.
        id: MoveId,
        /// The new phase.
        phase: Phase,
        /// See [`Move::error`].
        error: String,
    },
    /// Like [`MoveChange::Enter`] with [`Phase::Failed`], and records the fault.
    Fail {
        /// The move.
        id: MoveId,
        /// See [`Move::fault`].
        fault: Fault,
        /// See [`Move::error`].
        error: String,
    },
    /// Lets the spare copy of this move or failover be deleted. Refused unless it is still spare.
    Expire {
        /// The move or the failover.
        id: MoveId,
        /// The volume.
        volume: String,
    },
    /// Records that the retired copy of this move no longer exists.
    Forget {
        /// The move.
        id: MoveId,
        /// The volume.
        volume: String,
    },
}

/// The two copies of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Pass {
    /// While tasks may write.
    First,
    /// After they have stopped.
    Last,
}

/// How far a pass is. Any change shows that the receiver is working.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The bytes received.
    pub bytes: u64,
    /// The bytes to receive; 0 if unknown.
    pub total: u64,
    /// A counter of other work, such as entries compared and bytes hashed.
    pub checked: u64,
}

/// An order, which may be repeated any number of times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// Serve the claimed volume to `receiver` only.
    Send {
        /// The move.
        id: MoveId,
        /// The claim, without its moves.
        claim: Arc<Claim>,
        /// The node that may read the volume.
        receiver: NodeId,
        /// The latest pass that may be served.
        pass: Pass,
    },
    /// Copy the volume into a staging directory. After the last pass, verify and seal that copy.
    Receive {
        /// The move.
        id: MoveId,
        /// The volume.
        volume: String,
        /// The node that has it.
        source: Source,
        /// The pass to make.
        pass: Pass,
        /// The images to get before the first pass is complete.
        images: Vec<Image>,
    },
    /// The claim is on this node: install the sealed copy whose move has the ID `mark`, or keep the volume with that mark.
    Own {
        /// The volume.
        volume: String,
        /// The claim's mark.
        mark: String,
        /// The claim's chain.
        follows: Vec<String>,
        /// The earlier mark of the copy that the claim has adopted. A volume that still has it gets the claim's.
        adopted: Option<String>,
    },
    /// The move has failed: delete its copy. Nothing else deletes a sealed copy.
    Discard {
        /// The move.
        id: MoveId,
        /// The volume.
        volume: String,
    },
    /// The volume has moved away, or its source was lost during a move. If this node has the volume or a sealed copy
    /// with this mark, rename that to `name`.
    Retire {
        /// The move.
        id: MoveId,
        /// The volume.
        volume: String,
        /// The claim's former mark.
        mark: String,
        /// The name of the retired copy.
        name: String,
        /// What becomes of the retired copy.
        fate: Fate,
    },
}

impl Order {
    /// The name of the spare copy that the order is about, whether or not that has expired.
    pub fn spare(&self) -> Option<&str> {
        match self {
            Order::Retire { name, fate, .. } if *fate != Fate::Kept => Some(name),
            _ => None,
        }
    }

    /// Whether the node deletes [that copy](Self::spare), after it has tried to record its fingerprint. That takes long, so
    /// the leader may have taken the order back: `in_force` has the orders as they are afterwards.
    pub fn removes_spare(&self, has_fingerprint: bool, in_force: &[Order]) -> bool {
        let is_expired = matches!(self, Order::Retire { fate, .. } if *fate == Fate::Expired);
        is_expired && has_fingerprint && in_force.contains(self)
    }
}

/// The node from which a volume is copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// Its ID, which its certificate has as a name.
    pub node: NodeId,
    /// Its name, for messages.
    pub hostname: String,
    /// Where it serves; absent until it has called this leader.
    pub addr: Option<SocketAddr>,
}

/// The image of a task that mounts a moving volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    /// As in the service's spec.
    pub reference: String,
    /// The ID of a pinned image.
    pub id: Option<String>,
    /// The service's credentials for the registry.
    pub registry_auth: Option<RegistryAuth>,
}

/// What a node tells the leader about an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The move.
    pub id: MoveId,
    /// The volume.
    pub volume: String,
    /// What has happened.
    pub news: News,
}

/// The content of a [`Report`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum News {
    /// The receiver is working on a pass.
    Progress {
        /// The pass.
        pass: Pass,
        /// How far it is.
        progress: Progress,
    },
    /// The receiver has completed a pass.
    Copied {
        /// The pass.
        pass: Pass,
        /// Its totals.
        progress: Progress,
    },
    /// The source or the receiver cannot continue, for this reason.
    Failed(String),
    /// The retired copy no longer exists.
    Gone,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_errors_keep_their_released_wording() {
        let error = Move::error_on("a", "the disk is full");
        assert!(released::move_failed_on(&error, "a"));
        assert!(!released::move_failed_on(&error, "b"));
        assert!(released::move_was_canceled(Move::CANCELED));
    }

    /// It has stopped the tasks at 1 s, and entered its phase at 4 s.
    fn move_in(phase: Phase) -> Move {
        Move {
            id: "move".into(),
            receiver: "w2".into(),
            from: "w1".into(),
            to: "w2".into(),
            phase,
            progress: Progress::default(),
            copied: false,
            since: Timestamp(4_000_000_000),
            stopped_at: Some(Timestamp(1_000_000_000)),
            error: String::new(),
            fault: None,
            undoes: None,
        }
    }

    #[test]
    fn a_move_pauses_from_the_stop_and_can_fail_until_the_switch() {
        for (phase, is_under_way, is_paused, pause) in [
            (Phase::Waiting, true, false, None),
            (Phase::Copying, true, false, None),
            (Phase::Stopping, true, true, None),
            (Phase::Finishing, true, true, None),
            (Phase::Starting, false, false, None),
            (Phase::Done, false, false, Some(Duration::from_secs(3))),
            (Phase::Failed, false, false, None),
        ] {
            let mut claim = crate::volume::claim::tests::claim();
            claim.moved = Some(Box::new(move_in(phase)));
            assert_eq!(
                (claim.is_paused(), move_in(phase).pause()),
                (is_paused, pause),
                "{phase:?}"
            );
            assert_eq!(claim.is_unproven(0), !is_under_way, "{phase:?}");
            claim.restore();
            let restored = if is_under_way { Phase::Failed } else { phase };
            assert_eq!(claim.moved.unwrap().phase, restored);
        }
    }

    #[test]
    fn a_claim_is_unproven_until_a_later_switch_or_a_failed_move() {
        let mut claim = crate::volume::claim::tests::claim();
        claim.meta.version = 7;
        assert!(claim.is_unproven(7) && !claim.is_unproven(6));
        claim.discarded.push(Leftover {
            id: "move".into(),
            node: "w2".into(),
            host: "w2".into(),
            mark: "mark".into(),
            is_handed_over: false,
            spare: None,
        });
        assert!(!claim.is_unproven(7));
        claim.restore();
        assert!(claim.is_unproven(7));
    }

    #[test]
    fn the_name_of_a_retired_copy_fits_a_directory_entry() {
        assert_eq!(retired_name("data", "0123456789"), "data.retired-98765432");
        assert!(retired_name(&"v".repeat(255), &"1".repeat(25)).len() <= 255);
    }

    #[test]
    fn a_move_with_an_error_after_the_switch_reports_no_pause() {
        let mut done = move_in(Phase::Done);
        done.error = "its task did not start".into();
        assert_eq!(done.pause(), None);
    }

    #[test]
    fn the_error_of_an_older_manager_tells_whether_another_receiver_may_succeed() {
        // The results are for a move that has not stopped the tasks, and for one that has.
        for (phase, error, expected) in [
            (Phase::Failed, "on w2: the disk is full", [true, true]),
            (Phase::Failed, "on w1: cannot read", [false, false]),
            (Phase::Failed, Move::CANCELED, [false, false]),
            (Phase::Failed, "it took too long", [true, false]),
            (Phase::Done, "", [false, false]),
        ] {
            let may_succeed = [None, Some(Timestamp(1))].map(|stopped_at| {
                let mut ended = move_in(phase);
                (ended.error, ended.stopped_at) = (error.into(), stopped_at);
                ended.may_succeed_elsewhere()
            });
            assert_eq!(may_succeed, expected, "{error}");
        }
    }

    #[test]
    fn a_copy_is_spare_only_while_the_claim_has_the_mark_of_its_successor() {
        let mut claim = crate::volume::claim::tests::claim();
        let copy = Leftover {
            id: "move".into(),
            node: "w2".into(),
            host: "w2".into(),
            mark: "old".into(),
            is_handed_over: false,
            spare: Some(Spare {
                since: Timestamp(0),
                of: claim.mark.clone(),
                is_expired: true,
            }),
        };
        assert!(claim.spare(&copy).is_some());
        claim.mark = "imported".into();
        assert_eq!(claim.spare(&copy), None);
    }

    #[test]
    fn a_node_removes_only_an_expired_copy_with_a_fingerprint_whose_order_still_stands() {
        let retire = |fate| Order::Retire {
            id: "move".into(),
            volume: "data".into(),
            mark: "old".into(),
            name: "retired".into(),
            fate,
        };
        let all = [Fate::Kept, Fate::Spare, Fate::Expired].map(retire);
        let names = all.each_ref().map(Order::spare);
        assert_eq!(names, [None, Some("retired"), Some("retired")]);
        let removed = all.each_ref().map(|it| it.removes_spare(true, &all));
        assert_eq!(removed, [false, false, true]);
        assert!(!all[2].removes_spare(false, &all));
        assert!(!all[2].removes_spare(true, &all[..2]));
    }
}
