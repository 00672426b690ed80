//! Changes of volume claims.

use super::Run;
use crate::guard::{ensure, exists, not_found};
use model::{Change, Claim, ClaimState, Refusal};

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
                let mut new = Claim::clone(claim);
                new.meta = self.new_meta();
                self.put(new);
            }
            Change::MarkClaim { volume, task } => {
                let mut new = self.known_claim(volume)?;
                ensure(
                    new.task == *task,
                    "the volume was marked for a claim that has since been released",
                )?;
                new.state = ClaimState::Marked;
                self.put(new);
            }
            Change::RemoveClaim { volume } => {
                if let Some(why) = self.tables.why_not_releasable(&self.known_claim(volume)?) {
                    return Err(Refusal::NotNow(why));
                }
                self.remove::<Claim>(volume);
            }
            _ => unreachable!("Run::one sends only changes of claims"),
        }
        Ok(())
    }

    /// Removes all claims. Once they are not enforced, they would soon name the wrong nodes.
    pub(super) fn remove_all_claims(&mut self) -> Result<(), Refusal> {
        let volumes: Vec<String> = self.tables.claims.keys().cloned().collect();
        for volume in &volumes {
            if let Some(why) = self.known_claim(volume)?.objection_of_move() {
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
