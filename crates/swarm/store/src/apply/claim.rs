//! Changes of volume claims.

use super::Run;
use crate::guard::{ensure, exists, not_found};
use crate::since;
use model::volume::copies::{VolumeCopy, bounded, chain, chain_after};
use model::{Change, Claim, ClaimState, Intent, NodeId, Refusal};

/// The name of this kind of object in refusals.
const KIND: &str = "claim of volume";

impl Run<'_> {
    pub(super) fn change_claim(&mut self, change: &Change) -> Result<(), Refusal> {
        match change {
            Change::CreateClaim(claim) => {
                if self.tables.claims.contains_key(&claim.volume) {
                    return Err(exists(KIND, &claim.volume));
                }
                let cluster = self.tables.known_cluster()?;
                ensure(cluster.spec.volume_claims, "volume claims are turned off")?;
                self.tables.known_node(&claim.node)?;
                ensure(
                    claim.state != ClaimState::New || !self.tables.is_in_doubt(&claim.volume),
                    "a volume cannot be created while a copy of it may be newer",
                )?;
                let mut new = Claim::clone(claim);
                new.fail_backup("its claim was replaced", self.at);
                self.complete_chain(&mut new);
                if new.state == ClaimState::New && self.format >= since::UNRELATED_MARKS {
                    new.unrelated.clone_from(&new.follows);
                }
                new.meta = self.new_meta();
                self.put(new);
            }
            Change::MarkClaim { volume, mark } => {
                let mut new = self.known_claim(volume)?;
                ensure(
                    new.mark == *mark,
                    "the volume was marked for a claim that has since been given up",
                )?;
                new.state = ClaimState::Marked;
                self.put(new);
            }
            Change::RemoveClaim { volume } => {
                let claim = self.known_claim(volume)?;
                if let Some(why) = self.tables.why_claim_must_stay(&claim) {
                    return Err(Refusal::NotNow(why));
                }
                self.remember_copy(&claim)?;
                self.remove::<Claim>(volume);
            }
            _ => unreachable!("Run::one sends only changes of claims"),
        }
        Ok(())
    }

    /// Makes a claim with a new mark succeed the settled copies of its volume.
    pub(super) fn complete_chain(&self, claim: &mut Claim) {
        let copies = self.tables.copies_of(&claim.volume).into_iter();
        let settled = copies.map(|(_, copy)| copy).filter(|copy| copy.is_settled);
        let mut settled = Vec::from_iter(settled.cloned());
        // A standby copy stands for its source, and so takes no room in the chain.
        if self.format >= since::STANDBY_SOURCES {
            for copy in &mut settled {
                copy.mark = copy.source().unwrap_or(&copy.mark).to_owned();
            }
        }
        let others = chain_after(claim.mark.as_str(), &settled);
        claim.follows = chain(claim.mark.as_str(), claim.follows.iter().chain(&others));
    }

    /// Keeps the volume of a claim that ends as a copy, if its node has not reported it: the next claim must succeed it.
    fn remember_copy(&mut self, claim: &Claim) -> Result<(), Refusal> {
        let node = self.tables.nodes.get(&claim.node);
        let Some(node) = node.filter(|_| self.format >= since::COPIES) else {
            return Ok(());
        };
        let mut list = node.copies.list.to_vec();
        let is_marked = claim.state == ClaimState::Marked;
        list.retain(|copy| {
            !(is_marked && copy.name == claim.volume && claim.follows.contains(&copy.mark))
        });
        if list.iter().any(|it| it.name == claim.volume) {
            return Ok(());
        }
        list.push(VolumeCopy::of(claim));
        self.write_node(&claim.node, |node| node.copies.list = bounded(list).into())
    }

    pub(super) fn settle_copies(
        &mut self,
        volume: &str,
        copies: &[(NodeId, String)],
    ) -> Result<(), Refusal> {
        for (id, name) in copies {
            self.write_node(id, |node| {
                let mut list = node.copies.list.to_vec();
                for copy in &mut list {
                    copy.is_settled |= copy.name == *name && copy.volume == volume;
                }
                node.copies.list = list.into();
            })?;
        }
        Ok(())
    }

    /// Removes all claims. Once they are not enforced, they would soon name the wrong nodes.
    pub(super) fn remove_all_claims(&mut self) -> Result<(), Refusal> {
        let volumes: Vec<String> = self.tables.claims.keys().cloned().collect();
        for volume in &volumes {
            if let Some(why) = self.known_claim(volume)?.objection(Intent::Change) {
                return Err(Refusal::NotNow(why));
            }
            self.remove::<Claim>(volume);
        }
        Ok(())
    }

    pub(super) fn known_claim(&self, volume: &str) -> Result<Claim, Refusal> {
        let claim = self.tables.claims.get(volume);
        let claim = claim.ok_or_else(|| not_found(KIND, volume))?;
        Ok(Claim::clone(claim))
    }
}
