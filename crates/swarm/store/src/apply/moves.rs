//! The steps of a volume's move. The conditions here keep a stale decision or report from switching a claim.

use super::Run;
use crate::guard::ensure;
use crate::since;
use model::volume::copies::VolumeCopy;
use model::volume::moves::{Fault, Leftover, Move, MoveChange, Phase, Progress, Spare, Undone};
use model::{Claim, ClaimState, Intent, MoveId, NodeId, Refusal};

/// The most failed moves of one volume whose receivers are still told to delete their copies. A receiver that is away
/// during more failures than this keeps its copy.
const MAX_DISCARDED: usize = 8;

/// What the copy that gets a claim has of the former one's writes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Taken {
    /// It may lack some.
    Some,
    /// Those until its primary's last round.
    LastRound,
    /// Every write that was acknowledged, by a completed move or with `sync=write`.
    Acknowledged,
}

impl Run<'_> {
    pub(super) fn change_move(&mut self, change: &MoveChange) -> Result<(), Refusal> {
        match change {
            MoveChange::Begin {
                id,
                volumes,
                receiver,
            } => self.begin_move(id, volumes, receiver, None),
            MoveChange::Undo {
                id,
                volumes,
                receiver,
                undone,
            } => {
                let mut last = volumes
                    .iter()
                    .filter_map(|it| self.tables.claims.get(it)?.moved.as_ref());
                ensure(
                    last.any(|it| it.id == undone.id),
                    "the volume has moved again",
                )?;
                self.begin_move(id, volumes, receiver, Some(undone))
            }
            MoveChange::Progress {
                id,
                volume,
                pass,
                progress,
                copied,
            } => {
                let mut claim = self.known_claim(volume)?;
                let is_open =
                    |it: &&mut Move| it.id == *id && it.phase.pass() == Some(*pass) && !it.copied;
                let moving = claim.moved.as_deref_mut().filter(is_open);
                let moving = moving.ok_or(Refusal::Invariant("the move is not in that pass"))?;
                ensure(
                    *copied || moving.progress != *progress,
                    "the move has not progressed",
                )?;
                (moving.progress, moving.copied, moving.since) = (*progress, *copied, self.at);
                self.put(claim);
                Ok(())
            }
            MoveChange::Enter { id, phase, error } => {
                let mut claims = self.claims_of_move(id)?.into_iter();
                claims.try_for_each(|claim| self.enter_phase(claim, *phase, error, None))
            }
            MoveChange::Fail { id, fault, error } => {
                let (mut claims, fault) = (self.claims_of_move(id)?.into_iter(), Some(*fault));
                claims.try_for_each(|claim| self.enter_phase(claim, Phase::Failed, error, fault))
            }
            MoveChange::Expire { id, volume } => {
                let mut claim = self.known_claim(volume)?;
                let mut copies = claim.retired.iter_mut().filter(|copy| copy.id == *id);
                let spare = copies.find_map(|copy| copy.spare.as_mut());
                let spare = spare.filter(|it| it.of == claim.mark);
                let spare =
                    spare.ok_or(Refusal::Invariant("the copy may have writes of its own"))?;
                spare.is_expired = true;
                self.put(claim);
                Ok(())
            }
            MoveChange::Forget { id, volume } => {
                let mut claim = self.known_claim(volume)?;
                claim.retired.retain(|copy| copy.id != *id);
                self.put(claim);
                Ok(())
            }
        }
    }

    fn claims_of_move(&self, id: &MoveId) -> Result<Vec<Claim>, Refusal> {
        let claims = self.tables.claims.values();
        // After a restore, the claims of one move may come from different times.
        let is_open = |it: &Move| it.id == *id && it.phase < Phase::Done;
        let claims = claims.filter(|claim| claim.moved.as_deref().is_some_and(is_open));
        let claims: Vec<Claim> = claims.map(|claim| Claim::clone(claim)).collect();
        ensure(!claims.is_empty(), "the move no longer exists")?;
        Ok(claims)
    }

    fn begin_move(
        &mut self,
        id: &MoveId,
        volumes: &[String],
        receiver: &NodeId,
        undoes: Option<&Undone>,
    ) -> Result<(), Refusal> {
        let receiver = self.tables.known_node(receiver)?;
        let mut first = None;
        for volume in volumes {
            let mut claim = self.known_claim(volume)?;
            let source = self.tables.known_node(&claim.node)?;
            ensure(
                claim.allows(Intent::Change),
                "the volume is already being moved",
            )?;
            ensure(
                claim.state != ClaimState::New,
                "the volume has not been created",
            )?;
            ensure(
                source.id != receiver.id && *first.get_or_insert(source.id.clone()) == source.id,
                "a move needs one source and another host as its receiver",
            )?;
            claim.moved = Some(Box::new(Move {
                id: id.clone(),
                receiver: receiver.id.clone(),
                from: source.hostname().into(),
                to: receiver.hostname().into(),
                phase: Phase::Waiting,
                progress: Progress::default(),
                copied: false,
                since: self.at,
                stopped_at: None,
                error: String::new(),
                fault: None,
                undoes: undoes.cloned(),
            }));
            self.put(claim);
        }
        Ok(())
    }

    fn enter_phase(
        &mut self,
        mut claim: Claim,
        phase: Phase,
        error: &str,
        fault: Option<Fault>,
    ) -> Result<(), Refusal> {
        let Some(mut moving) = claim.moved.take() else {
            return Ok(());
        };
        let is_in_use = self.tables.is_in_use(&claim);
        let is_next = match (moving.phase, phase) {
            (Phase::Waiting, Phase::Copying) | (Phase::Starting, Phase::Done) => true,
            (Phase::Copying, Phase::Stopping) => moving.copied,
            (Phase::Stopping, Phase::Finishing) => !is_in_use,
            (Phase::Finishing, Phase::Starting) => moving.copied && !is_in_use,
            (_, Phase::Failed) => moving.is_under_way(),
            _ => false,
        };
        ensure(is_next, "the move cannot enter that phase")?;
        match phase {
            // A backup that the move has waited for must end here, so that the source is not writing to the repository
            // at the switch.
            Phase::Copying => claim.fail_backup("a move of the volume has begun", self.at),
            Phase::Stopping => moving.stopped_at = is_in_use.then_some(self.at),
            Phase::Finishing => (moving.progress, moving.copied) = (Progress::default(), false),
            Phase::Starting => self.switch_claim(
                &mut claim,
                &moving.id,
                &moving.from,
                (&moving.receiver, &moving.to),
                Taken::Acknowledged,
            )?,
            Phase::Failed if moving.phase != Phase::Waiting => {
                let discarded = leftover(&claim, &moving.id, &moving.receiver, &moving.to);
                claim.discarded.insert(0, discarded);
                claim.discarded.truncate(MAX_DISCARDED);
            }
            _ => {}
        }
        (moving.phase, moving.since, moving.error) = (phase, self.at, error.into());
        moving.fault = fault;
        claim.moved = Some(moving);
        self.put(claim);
        Ok(())
    }

    /// Gives a claim to another node, with the mark `id`. The copy on the host `from` is to be retired.
    pub(super) fn switch_claim(
        &mut self,
        claim: &mut Claim,
        id: &MoveId,
        from: &str,
        (node, host): (&NodeId, &str),
        taken: Taken,
    ) -> Result<(), Refusal> {
        self.tables.known_node(node)?;
        let former = VolumeCopy::of(claim);
        let is_handed_over = taken != Taken::Some
            && claim.standby_on(node).is_some()
            && self.format >= since::LAST_ROUNDS;
        let is_spare = taken == Taken::Acknowledged && self.format >= since::SPARE_COPIES;
        let of = model::Mark::from(id.as_str());
        for copy in &mut claim.retired {
            let earlier = copy
                .spare
                .take()
                .filter(|it| is_spare && it.of == claim.mark);
            copy.spare = earlier.map(|it| Spare {
                of: of.clone(),
                ..it
            });
        }
        claim.retired.push(Leftover {
            is_handed_over,
            spare: is_spare.then_some(Spare {
                since: self.at,
                of,
                is_expired: false,
            }),
            ..leftover(claim, id, &claim.node, from)
        });
        if self.format >= since::ORIGINS {
            claim.origin = claim.next_origin();
        }
        (claim.node, claim.host) = (node.clone(), host.into());
        (claim.mark, claim.state) = (id.as_str().into(), ClaimState::Marked);
        if self.format >= since::COPIES {
            claim.follows = former.marks().cloned().collect();
            self.complete_chain(claim);
        }
        if let Some(standbys) = &mut claim.standbys {
            // One move may have several groups, and each needs a term of its own.
            let first = standbys.members.first().map_or("", |it| it.id.as_str());
            standbys.term = format!("{id}{first}");
            standbys.members.retain(|it| it.node != *node);
        }
        self.write_spec(&mut claim.meta);
        Ok(())
    }
}

fn leftover(claim: &Claim, id: &MoveId, node: &NodeId, host: &str) -> Leftover {
    Leftover {
        id: id.clone(),
        node: node.clone(),
        host: host.into(),
        mark: claim.mark.to_string(),
        is_handed_over: false,
        spare: None,
    }
}
