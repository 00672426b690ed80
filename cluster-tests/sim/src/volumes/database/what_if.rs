//! After a random history, a host loses power. The database must stop exactly if `swarm what-if` has said so, and neither
//! for longer nor with more lost writes.

use super::{STEP, World};
use crate::volumes::VOLUME;
use leader::what_if::{Facts, answer};
use model::what_if::{Effect, EffectKind};
use model::{Availability, Change, node::ManagerStatus};
use std::collections::BTreeSet;
use std::time::Duration;

const SEEDS: u64 = 96;
const WATCHED: Duration = Duration::from_secs(60);

impl World {
    /// Leaves the database with some protection, which may not be in force.
    fn prepare_loss(&mut self) {
        self.suffer_outage();
        self.recover();
        self.remove_other_services();
        match *self.rng.pick(&["auto", "auto", "auto", "manual", ""]) {
            "" => self.labels.clear(),
            failover => self.ask_for_standbys(None, failover),
        }
        self.bring_back(true);
        self.pass(60);
        let (primary, any) = (
            self.primary().unwrap_or(0),
            self.rng.below(self.agents.len()),
        );
        match self.rng.below(6) {
            0 => self.hosts[primary].fails_snapshots = true,
            1 if any != primary => drop(self.set_availability(any, Availability::Drain)),
            2 if any != primary => self.lose_power(any),
            _ => {}
        }
        // Not within seconds of `max-loss`, where the time of the last grant decides.
        let seconds = *self.rng.pick(&[15, 45]);
        self.pass(seconds);
    }

    /// The host is one of this many managers, or else a worker.
    fn predict(&mut self, host: usize, managers: u64) -> Option<Vec<Effect>> {
        let (id, manager) = (
            self.hosts[host].node.clone(),
            (managers > 0).then(|| ManagerStatus {
                raft_id: 1,
                addr: String::new(),
            }),
        );
        self.write(vec![Change::SetNodeManager {
            id: id.clone(),
            manager,
        }]);
        let (office, now) = (self.office.as_ref()?, self.hosts.now);
        let standbys = office.planner.standby_reports(&self.store, office.now(now));
        let facts = Facts {
            now,
            limits: Default::default(),
            voters: (1..=managers).map(|id| (id, true)).collect(),
            standbys,
        };
        Some(
            answer(&crate::what_if::answered(&self.store), &facts, Some(&id))
                .ok()?
                .hosts
                .remove(0)
                .effects,
        )
    }

    /// Returns what has happened.
    fn rehearse(&mut self) -> Result<&'static str, String> {
        let (primary, any) = (
            self.primary().unwrap_or(0),
            self.rng.below(self.agents.len()),
        );
        let (host, managers) = (*self.rng.pick(&[primary, any]), *self.rng.pick(&[0, 1, 3]));
        let Some(effects) = self.predict(host, managers).filter(|_| self.runs()) else {
            return Ok("down already");
        };
        let began = self.hosts.now;
        let writes = Vec::from_iter(
            self.hosts
                .all
                .iter()
                .flat_map(|it| it.disk.standbys.values())
                .map(|copy| (copy.files.writes.clone(), copy.taken)),
        );
        self.lose_power(host);
        if managers > 0 {
            self.lose_quorum();
        }
        let mut outage = None;
        for step in 1..=WATCHED.as_millis() / STEP.as_millis() {
            self.pass_time();
            outage = (!self.runs())
                .then(|| self.hosts.now.since(began))
                .or(outage);
            if managers == 3 && step == 3 {
                self.elect();
            }
        }
        let of_kind = |kind| effects.iter().find(|effect| effect.kind == kind);
        let (stop, data) = (of_kind(EffectKind::Service), of_kind(EffectKind::Volume));
        let files = self
            .primary()
            .and_then(|host| self.hosts[host].disk.volumes.get(VOLUME));
        let kept = writes.iter().filter(|(writes, _)| {
            writes
                .iter()
                .all(|(run, last)| files.is_some_and(|it| it.writes.get(run) >= Some(last)))
        });
        let loss = kept.map(|(_, taken)| began.since(*taken)).min();
        match (stop.map(|effect| effect.bound), data, outage) {
            (None, None, None) => Ok("nothing"),
            (Some(None), None, Some(WATCHED)) if host != primary => Ok("paused"),
            (Some(None), Some(data), Some(WATCHED)) if data.needs_person => {
                Ok(if data.reason.contains("takes over") {
                    "blocked"
                } else {
                    "stranded"
                })
            }
            (Some(Some(bound)), Some(data), Some(outage))
                if outage < bound && !data.needs_person && loss.is_some() && loss <= data.bound =>
            {
                Ok("failed over")
            }
            _ => Err(format!(
                "{effects:?}, but the outage was {outage:?}, and the loss {loss:?}"
            )),
        }
    }
}

#[test]
fn the_loss_of_a_host_does_what_was_predicted() {
    let (seeds, mut seen) = (crate::tests::seeds(SEEDS), BTreeSet::new());
    let is_full = seeds.end - seeds.start >= SEEDS;
    for seed in seeds {
        let mut world = World::new(seed);
        world.prepare_loss();
        match (world.rehearse(), world.hosts.violation) {
            (_, Some(what)) | (Err(what), _) => {
                panic!("{}\nseed {seed}: {what}", world.hosts.trace.join("\n"))
            }
            (Ok(kind), None) => seen.insert(kind),
        };
    }
    assert!(
        !is_full
            || seen
                .is_superset(&["nothing", "paused", "blocked", "stranded", "failed over"].into()),
        "{seen:?}"
    );
}
