//! What happens to the swarm: faults, and changes of the policy.

use super::{Clock, HOSTS, LEADER, Leader, MAX_DELAY_MS, MAX_LOSS, World, node};
use model::node::{Away, NodeStatus};
use model::service::RevisionCause;
use model::standby::STANDBY_LABEL;
use model::{Change, Mode, NodeState, ServiceSpec, Timestamp};
use std::time::Duration;

impl World {
    pub(super) fn disturb(&mut self) {
        let primary = self.primary();
        let host = if self.rng.chance(50) {
            primary
        } else {
            self.rng.below(HOSTS)
        };
        let (kind, other) = (self.rng.below(112), self.rng.below(HOSTS + 1));
        self.note("fault", (kind, host, other));
        match kind {
            0..10 => self.cut.extend([(host, other)]),
            10..20 => self.cut.extend([(other, host)]),
            20..34 => {
                self.cut.insert((primary, LEADER));
                self.set_down(primary, true);
            }
            34..40 => {
                self.isolate(host);
                self.set_down(host, true);
            }
            40..45 => self.set_down(host, true),
            45..50 => self.set_down(host, false),
            50..60 => self.hosts[other % HOSTS].restart(),
            60..63 => self.reboot(host),
            63..70 => self.elect(),
            70..72 => self.leader = None,
            72..82 => self.deploy(1 + other % 3, "auto"),
            82..85 => self.deploy(1, "manual"),
            85..88 => self.cut.clear(),
            88..100 => self.heal(),
            100..104 => self.shut_down(primary),
            104..109 if self.hosts[primary].complete.is_some() => self.reboot(primary),
            104..109 => {}
            _ => self.hosts[primary].is_broken = true,
        }
    }

    /// The node's status keeps this until a heal, even if the host has long started again.
    fn shut_down(&mut self, host: usize) {
        self.hosts[host].complete.get_or_insert_default();
        let status = NodeStatus {
            state: NodeState::Disconnected,
            away: Away::Host,
            since: Timestamp(0) + self.now,
            ..NodeStatus::default()
        };
        let id = node(host);
        assert!(self.commit(vec![Change::SetNodeStatus { id, status }]));
    }

    fn reboot(&mut self, host: usize) {
        let own = &mut self.hosts[host];
        if own.complete.is_some() {
            own.off_until = self.now + Duration::from_millis(MAX_DELAY_MS + 1000);
        }
        own.reboot(Clock::new(&mut self.rng, self.now));
    }

    pub(super) fn isolate(&mut self, host: usize) {
        self.cut
            .extend((0..=HOSTS).flat_map(|other| [(host, other), (other, host)]));
    }

    pub(super) fn heal(&mut self) {
        self.cut.clear();
        for host in 0..HOSTS {
            if self.hosts[host].complete.is_some() || self.hosts[host].is_broken {
                self.reboot(host);
            }
            self.set_down(host, false);
        }
        if self.leader.is_none() {
            self.elect();
        }
    }

    pub(super) fn elect(&mut self) {
        let clock = Clock::new(&mut self.rng, self.now);
        self.leader = Some(Leader {
            coordinator: Default::default(),
            clock,
            proposed: Vec::new(),
        });
    }

    pub(super) fn set_down(&mut self, host: usize, is_down: bool) {
        // Half of the nodes seem to have been down for long, so that their copies are replaced.
        let since = Timestamp(0) + self.now * u32::from(self.rng.chance(50));
        let state = if is_down {
            NodeState::Down
        } else {
            NodeState::Ready
        };
        let status = NodeStatus {
            state,
            since,
            ..NodeStatus::default()
        };
        assert!(self.commit(vec![Change::SetNodeStatus {
            id: node(host),
            status
        }]));
    }

    pub(super) fn deploy(&mut self, copies: usize, failover: &str) {
        let label = format!("copies={copies},every=5s,failover={failover},max-loss={MAX_LOSS:?}");
        let mut spec = ServiceSpec {
            name: "db".into(),
            labels: [(STANDBY_LABEL.to_owned(), label)].into(),
            mode: Mode::Replicated { replicas: Some(1) },
            ..ServiceSpec::default()
        };
        crate::volumes::add_volumes(&mut spec);
        let (id, spec) = ("db".into(), spec.into());
        let change = match self.store.service(&id) {
            None => Change::CreateService { id, spec },
            Some(it) => Change::UpdateService {
                id,
                if_version: it.meta.version,
                spec,
                cause: RevisionCause::Update,
                status: None,
            },
        };
        assert!(self.commit(vec![change]));
    }
}
