//! The same database with standbys and backups, and with the faults that only concern those.
//!
//! The rules: from every state, the commands that the swarm names lead to a running service; nothing deletes the last
//! copy of a write, unless the operator has removed or replaced that copy; no failover undoes an import.

use super::host::Directory;
use super::{HOSTS, VOLUME, World};
use model::control::Write;
use model::standby::STANDBY_LABEL;
use model::volume_backup::{BACKUP_LABEL, Location, Target, VolumeBackupChange};
use model::{Availability, StandbyId};
use std::collections::BTreeMap;

/// The default number of seeds, the times that the operator brings the service back in each, and the steps before each.
const SEEDS: u64 = 100;
const OUTAGES: usize = 6;
const STEPS: usize = 120;
/// Further seeds that have found a fault.
const REGRESSION_SEEDS: [u64; 6] = [114, 175, 309, 410, 461, 910];

impl World {
    fn protected(seed: u64) -> World {
        let mut world = World::new(seed);
        let location = Location {
            destination: "/backups".into(),
            s3: None,
        };
        let target = Box::new(Target {
            location,
            ..Target::default()
        });
        assert!(world.request(Write::VolumeBackups(VolumeBackupChange::SetTarget(target))));
        world.relabel();
        (0..STEPS / 4).for_each(|_| world.pass_time());
        assert!(world.stored.is_some(), "seed {seed} has no first backup");
        world.backup = world.store.snapshot();
        world
    }

    fn relabel(&mut self) {
        let copies = 1 + self.rng.below(2);
        let failover = self.rng.pick(&["auto", "auto", "manual"]);
        let standby = format!("copies={copies},every=3s,max-loss=30s,failover={failover}");
        self.labels = [(BACKUP_LABEL, "every=1m".into()), (STANDBY_LABEL, standby)]
            .map(|(key, value)| (key.into(), value))
            .into();
        if self.rng.chance(15) {
            self.labels.remove(STANDBY_LABEL);
        }
        self.deploy(1);
    }

    fn disturb(&mut self) {
        let (host, claim) = (self.rng.below(HOSTS), self.store.claim(VOLUME));
        let primary = claim.and_then(|it| self.host_of(&it.node)).unwrap_or(host);
        let is_on = self.rng.chance(40);
        match self.rng.below(100) {
            0..50 => self.operate(),
            50..56 => self.lose_power(primary),
            56..66 => self.leave_stray(host, is_on),
            66..72 => (self.hosts[host].standbys.values_mut()).for_each(|it| it.is_damaged = true),
            72..78 => self.hosts[primary].fails_snapshots = is_on,
            78..80 => self.lose_volume(primary),
            80..82 => self.set_disk(primary, true),
            82..84 => self.set_disk(host, false),
            84..88 => drop(self.fail_over(None, true)),
            88..93 => self.relabel(),
            93..95 => drop(self.set_availability(host, Availability::Drain)),
            _ => drop(self.set_availability(host, Availability::Active)),
        }
    }

    /// `run -v data:/d` on a host without such a volume. With `is_kept`, the container is not removed.
    fn leave_stray(&mut self, host: usize, is_kept: bool) {
        let (now, own) = (self.tick(), &mut self.hosts[host]);
        if own.is_up && !own.disk.contains_key(VOLUME) && !own.is_arriving() {
            let stray = Directory {
                writes: [(now, now)].into(),
                ..Directory::default()
            };
            own.disk.insert(VOLUME.into(), stray);
            own.holds_stray = is_kept;
            self.note("stray", (host, is_kept));
        }
    }

    /// The disk of one host at a time returns errors, until it is repaired with its files.
    pub(super) fn set_disk(&mut self, host: usize, is_dead: bool) {
        if !is_dead || self.hosts.iter().all(|it| !it.has_dead_disk) {
            let own = &mut self.hosts[host];
            // The next session has the new description.
            own.session.take_if(|_| own.has_dead_disk != is_dead);
            (own.has_dead_disk, own.description.disk_nearly_full) = (is_dead, is_dead);
            self.note(if is_dead { "dead disk" } else { "good disk" }, host);
        }
    }

    /// The host restarts with an empty disk in the place of its dead one.
    pub(super) fn replace_disk(&mut self, host: usize) {
        self.set_disk(host, false);
        self.lose_volume(host);
        let own = &mut self.hosts[host];
        (own.disk, own.sealed, own.standbys) = Default::default();
        self.note("remedy: disk", host);
    }

    /// The volume's directory is lost while the host restarts.
    fn lose_volume(&mut self, host: usize) {
        self.lose_power(host);
        self.hosts[host].is_up = true;
        self.hosts[host].disk.remove(VOLUME);
        self.give_up_all("lost the volume", host);
    }

    pub(super) fn set_availability(&mut self, host: usize, to: Availability) -> Result<(), String> {
        let node = self.store.node(&self.hosts[host].node);
        let node = node.ok_or("no such node")?;
        let (id, version, mut spec) = (node.id.clone(), node.meta.version, node.spec.clone());
        spec.availability = to;
        self.note("availability", (host, to));
        self.ask(Write::UpdateNode { id, version, spec })
    }

    /// `volume failover`, for which the API chooses the youngest copy that it has heard of.
    pub(super) fn fail_over(&mut self, host: Option<usize>, force: bool) -> Result<(), String> {
        let heard = (self.coordinator).status(&self.store, self.now.since(self.took_office));
        let copies = heard.iter().flat_map(|it| &it.copies);
        let copies = copies.filter(|it| host.is_none() || host == self.host_of(&it.member.node));
        let copies = copies.filter(|it| it.is_reachable && it.age.is_some());
        let youngest = copies.min_by_key(|it| it.age).ok_or("it has no standby")?;
        let is_impaired = youngest.is_overdue || heard.iter().any(|it| !it.obstacle.is_empty());
        self.ask(Write::FailOver {
            volume: VOLUME.into(),
            target: youngest.member.node.clone(),
            is_impaired,
            force,
        })
    }

    /// Checks the copy that a failover has given the claim to.
    pub(super) fn check_promotion(&mut self, mark: &str) {
        let mut copies = self.hosts.iter().flat_map(|it| it.standbys.values());
        let copy = copies.find(|it| {
            it.reserved_for
                .as_ref()
                .is_some_and(|it| it.as_str() == mark)
        });
        let Some(copy) = copy.map(|it| &it.files) else {
            self.fail("a standby was promoted that is not reserved");
        };
        let mut volumes = self.hosts.iter().filter_map(|it| it.disk.get(VOLUME));
        if volumes.any(|it| it.mark == copy.mark && it.imported != copy.imported) {
            self.fail("a failover brings back the files that an import has replaced");
        }
        let retired = self.store.claim(VOLUME).and_then(|it| it.retired.last());
        let former = retired.and_then(|it| self.host_of(&it.node));
        if former.is_some_and(|it| self.hosts[it].has_dead_disk && self.hosts[it].is_up) {
            self.note("promoted for a dead disk", former);
        }
        self.give_up_all("promoted", 0);
    }

    /// Notes the dropped copies of a volume that is to have no standby, and which its primary has outlived.
    pub(super) fn note_confirmation(&mut self, intact: &[String]) {
        let state = self.store.claim(VOLUME).and_then(|it| it.standbys.as_ref());
        let state = state.filter(|it| it.policy.copies == 0 && intact.contains(&it.term));
        let dropped = state.into_iter().flat_map(|it| &it.dropped);
        self.unwanted.extend(dropped.map(|it| it.id.clone()));
    }

    /// Once the operator has removed the label and the primary has outlived that, a loss is that of a volume without
    /// standbys, whether or not their deletion has come first.
    pub(super) fn check_deletion(&mut self, id: &StandbyId, files: Option<Directory>) {
        match self.unwanted.contains(id) {
            true => self.note("deleted an unwanted standby", id),
            false => self.lose("deleted a standby", files),
        }
    }

    /// Checks files that were deleted or overwritten without the operator's word.
    pub(super) fn lose(&mut self, kind: &'static str, files: Option<Directory>) {
        let Some(files) = files else { return };
        *self.counts.entry(kind).or_default() += 1;
        let mut others = Vec::from_iter(
            self.hosts
                .iter()
                .filter(|it| !it.has_dead_disk)
                .flat_map(|it| it.all_files()),
        );
        others.push(&self.removed);
        let is_kept = |(run, last): (&u64, &u64)| {
            (others.iter()).any(|it| it.writes.get(run).is_some_and(|has| has >= last))
        };
        if !files.writes.iter().all(is_kept) {
            self.fail(&format!(
                "{kind}: no other copy has the writes of {files:?}"
            ));
        }
    }

    /// Notes the writes that the operator has removed or replaced on purpose.
    pub(super) fn remove_on_purpose(&mut self, files: Option<Directory>) {
        for (run, last) in files.into_iter().flat_map(|it| it.writes) {
            let known = self.removed.writes.entry(run).or_default();
            *known = last.max(*known);
        }
    }
}

#[test]
fn the_named_remedies_bring_the_service_back_and_delete_no_copy() {
    let mut total: BTreeMap<&str, u64> = BTreeMap::new();
    let seeds = crate::tests::seeds(SEEDS);
    let is_full = seeds.clone().count() >= SEEDS as usize;
    for seed in seeds.chain(REGRESSION_SEEDS.into_iter().filter(|_| is_full)) {
        let mut world = World::protected(seed);
        for _ in 0..OUTAGES {
            for _ in 0..world.rng.below(STEPS) {
                if world.rng.chance(20) {
                    world.disturb();
                }
                world.pass_time();
            }
            world.bring_back();
        }
        for (kind, count) in world.counts {
            *total.entry(kind).or_default() += count;
        }
    }
    println!("{total:?}");
    let kinds = [
        "promoted",
        "not reserved",
        "moved by rounds",
        "moved without rounds",
        "deleted a standby",
        "deleted an unwanted standby",
        "retired a standby",
        "promoted for a dead disk",
        "retired a stray",
        "retired a sealed copy",
        "backed up",
        "restored",
        "ended a failover",
        "remedy: failover",
        "remedy: restore",
        "remedy: claim",
        "remedy: disk",
        "remedy: turn off",
        "remedy: activate",
    ];
    let occurs = |kind: &&str| total.get(kind).is_some_and(|count| *count > 0);
    assert!(!is_full || kinds.iter().all(occurs));
}
