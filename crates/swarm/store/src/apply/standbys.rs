//! Changes of standbys, and the steps of a failover. The conditions here keep a stale decision from switching a claim.

use super::Run;
use super::moves::Taken;
use crate::guard::ensure;
use model::volume::standby::{Failover, InStep, StandbyChange};
use model::{Claim, Intent, MoveId, NodeState, Refusal, StandbyId};
use std::time::Duration;

fn ensure_idle(claim: &Claim) -> Result<(), Refusal> {
    claim
        .objection(Intent::Change)
        .map_or(Ok(()), |why| Err(Refusal::NotNow(why)))
}

impl Run<'_> {
    pub(super) fn change_standbys(&mut self, change: &StandbyChange) -> Result<(), Refusal> {
        match change {
            StandbyChange::Set {
                volume,
                mark,
                standbys,
            } => {
                let (mut claim, mut new) = (self.known_claim(volume)?, standbys.clone());
                ensure(claim.mark == *mark, "the volume has another claim by now")?;
                ensure_idle(&claim)?;
                (new.failover, new.in_step) = claim
                    .standbys
                    .map(|it| (it.failover, it.in_step))
                    .unwrap_or_default();
                claim.standbys = Some(new);
                self.put(claim);
                Ok(())
            }
            StandbyChange::List { volume, request } => {
                let mut claim = self.known_claim(volume)?;
                ensure(claim.failing_over().is_none(), "a standby is taking over")?;
                let state = claim.standbys.get_or_insert_default();
                ensure(
                    state.takes(request),
                    "the standbys have changed since the request",
                )?;
                state.in_step = Some(InStep {
                    version: request.version + 1,
                    ..request.clone()
                });
                self.put(claim);
                Ok(())
            }
            StandbyChange::Begin {
                id,
                standby,
                is_forced,
            } => self.begin_failover(id, standby, *is_forced),
            StandbyChange::TakeOver {
                id,
                age,
                may_lack_writes,
            } => self.take_over(id, *age, age.is_zero() && !may_lack_writes),
            StandbyChange::Fail { id, error } => {
                for (claim, mut failover) in self.failing_over(id)? {
                    failover.error.clone_from(error);
                    self.end_failover(claim, failover);
                }
                Ok(())
            }
        }
    }

    fn begin_failover(
        &mut self,
        id: &MoveId,
        standby: &StandbyId,
        is_forced: bool,
    ) -> Result<(), Refusal> {
        let mut changed = Vec::new();
        for claim in self.tables.claims.values() {
            let mut members = claim.standbys.iter().flat_map(|it| &it.members);
            let Some(member) = members.find(|it| it.id == *standby) else {
                continue;
            };
            ensure_idle(claim)?;
            let mut new = Claim::clone(claim);
            new.standbys.get_or_insert_default().failover = Some(Failover {
                id: id.clone(),
                from: claim.host.clone(),
                to: member.clone(),
                is_forced,
                since: self.at,
                age: None,
                error: String::new(),
            });
            changed.push(new);
        }
        ensure(!changed.is_empty(), "the standby no longer exists")?;
        for claim in changed {
            self.put(claim);
        }
        Ok(())
    }

    /// The claims of a failover that is under way, each with that failover.
    fn failing_over(&self, id: &MoveId) -> Result<Vec<(Claim, Failover)>, Refusal> {
        let claims = Vec::from_iter(self.tables.claims.values().filter_map(|claim| {
            let failover = claim.failing_over().filter(|it| it.id == *id)?;
            Some((Claim::clone(claim), failover.clone()))
        }));
        ensure(!claims.is_empty(), "the failover has ended")?;
        Ok(claims)
    }

    fn take_over(
        &mut self,
        id: &MoveId,
        age: Duration,
        has_all_writes: bool,
    ) -> Result<(), Refusal> {
        for (mut claim, mut failover) in self.failing_over(id)? {
            let primary = self.tables.nodes.get(&claim.node);
            let is_down = primary.is_none_or(|it| it.status.state == NodeState::Down);
            ensure(
                is_down || !self.tables.is_in_use(&claim),
                "the primary is using the volume",
            )?;
            claim.fail_backup("a standby has taken over", self.at);
            let standby = (&failover.to.node, failover.to.host.as_str());
            let taken = match claim.standbys.as_deref() {
                _ if !has_all_writes => Taken::Some,
                Some(it) if it.policy.each_write && it.lists(&failover.to) => Taken::Acknowledged,
                _ => Taken::LastRound,
            };
            self.switch_claim(&mut claim, id, &failover.from, standby, taken)?;
            failover.age = Some(age);
            self.end_failover(claim, failover);
        }
        Ok(())
    }

    fn end_failover(&mut self, mut claim: Claim, mut failover: Failover) {
        failover.since = self.at;
        claim.standbys.get_or_insert_default().failover = Some(failover);
        self.put(claim);
    }
}
