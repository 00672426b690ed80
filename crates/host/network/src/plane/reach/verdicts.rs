//! Whom to probe next, and what the answers mean. Pure.

use super::Targets;
use model::encryption::Reach;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The probes in a row that a host misses before its tasks are avoided. Loss alone rarely takes that many.
const AVOID_AFTER: u32 = 3;
/// The same before it is a problem, which outlasts WireGuard's 5 s between two attempts at a handshake.
const SILENT_AFTER: u32 = 14;
/// The answers in a row that prove the spare tunnels. Answers do not name their probe, so one could be a late one.
const SPARE_ANSWERS: u32 = 3;

/// The tunnels through which a probe is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Path {
    Active,
    Spare,
}

#[derive(Clone, Copy, Default)]
struct Record {
    has_answered: bool,
    misses: u32,
    spare_answers: u32,
    spare_misses: u32,
}

impl Record {
    fn answers(&self) -> bool {
        self.has_answered && self.misses == 0
    }

    fn is_silent(&self) -> bool {
        self.misses >= SILENT_AFTER
    }
}

#[derive(Default)]
pub(super) struct Verdicts {
    pub(super) targets: Targets,
    records: BTreeMap<IpAddr, Record>,
}

impl Verdicts {
    pub(super) fn follow(&mut self, targets: Targets) {
        let mut known = std::mem::take(&mut self.records);
        known.retain(|it, _| self.targets.hosts.get(it) == targets.hosts.get(it));
        for address in targets.hosts.keys() {
            let mut record = known.remove(address).unwrap_or_default();
            if targets.stage != self.targets.stage {
                (record.spare_answers, record.spare_misses) = (0, 0);
            }
            self.records.insert(*address, record);
        }
        self.targets = targets;
    }

    /// A silent host loses nothing by a switch, and behind NAT it needs one.
    fn lacks_spare(&self, record: &Record) -> bool {
        self.targets.spare_device.is_some()
            && record.spare_answers < SPARE_ANSWERS
            && !record.is_silent()
    }

    /// The probes of the next pass: those in doubt, or `all`.
    pub(super) fn due(&self, all: bool) -> Vec<(IpAddr, Path)> {
        let path = |it: &Record| match all || !it.answers() {
            true => Some(Path::Active),
            false => self.lacks_spare(it).then_some(Path::Spare),
        };
        self.records
            .iter()
            .filter_map(|(address, it)| Some((*address, path(it)?)))
            .collect()
    }

    pub(super) fn note(&mut self, probes: &[(IpAddr, Path)], answers: &BTreeSet<IpAddr>) {
        for (address, path) in probes {
            let it = self.records.entry(*address).or_default();
            match (path, answers.contains(address)) {
                (Path::Active, true) => (it.has_answered, it.misses) = (true, 0),
                (Path::Active, false) => it.misses = it.misses.saturating_add(1),
                (Path::Spare, true) => {
                    (it.spare_answers, it.spare_misses) = (it.spare_answers + 1, 0)
                }
                (Path::Spare, false) => {
                    (it.spare_answers, it.spare_misses) = (0, it.spare_misses.saturating_add(1))
                }
            }
        }
    }

    fn hosts(
        &self,
        selects: impl Fn(&Record) -> bool,
    ) -> impl Iterator<Item = &(model::NodeId, IpAddr)> {
        let both = self.targets.hosts.values().zip(self.records.values());
        both.filter_map(move |(host, record)| selects(record).then_some(host))
    }

    pub(super) fn reach(&self) -> Reach {
        let Targets {
            stage,
            is_encrypted,
            ..
        } = self.targets;
        let silent = Vec::from_iter(self.hosts(Record::is_silent).cloned());
        Reach {
            stage,
            is_encrypted,
            port: self.targets.data_port
                + if is_encrypted {
                    crate::plane::planner::SECURE
                } else {
                    0
                },
            is_pending: self.targets.data_port != 0
                && (self.targets.own.is_none()
                    || self
                        .records
                        .values()
                        .any(|it| !it.answers() && !it.is_silent())),
            avoided: self
                .hosts(|it| it.misses >= AVOID_AFTER)
                .map(|it| it.0.clone())
                .collect(),
            is_cut_off: silent.len() > 1 && silent.len() == self.records.len(),
            silent,
            own_host: self.targets.own_host,
            blocked: self
                .hosts(|it| it.answers() && it.spare_misses >= SILENT_AFTER)
                .map(|it| it.0.clone())
                .collect(),
            spare_works: stage.is_switching()
                && !self.records.values().any(|it| self.lacks_spare(it)),
        }
    }
}
