//! What the loss of a host would do. `leader::what_if` predicts it.

use crate::NodeId;
use std::time::Duration;

/// The answer for some hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WhatIf {
    /// Sorted by name.
    pub hosts: Vec<HostLoss>,
    /// The hosts without an answer, because that would be too much work.
    pub unexamined: u64,
    /// What the swarm cannot know, and the operator must judge.
    pub notes: Vec<String>,
}

/// What follows if one host loses power and stays off.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostLoss {
    /// Its node.
    pub node: NodeId,
    /// Its name.
    pub host: String,
    /// Those that need a person come first.
    pub effects: Vec<Effect>,
    /// The number of further effects.
    pub omitted: u64,
}

/// What happens to one object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effect {
    /// What happens.
    pub kind: EffectKind,
    /// The object's name; empty for the quorum.
    pub name: String,
    /// The object's stack, if it has one.
    pub stack: String,
    /// The longest outage, or for a volume the longest time whose writes are lost. Absent if there is no limit.
    pub bound: Option<Duration>,
    /// Whether the swarm does not recover by itself.
    pub needs_person: bool,
    /// The cause.
    pub reason: String,
    /// What to change beforehand; empty if another effect has that.
    pub remedy: String,
}

/// The kinds of [`Effect`], with causes before their consequences.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EffectKind {
    /// The managers can decide nothing.
    Quorum,
    /// A volume loses writes.
    Volume,
    /// No task of a service serves.
    Service,
    /// A service is left with fewer tasks.
    Replicas,
    /// Nobody answers at a floating address.
    Address,
    /// The requests for a route fail.
    Route,
}

impl EffectKind {
    /// The name in the API.
    pub fn name(self) -> &'static str {
        match self {
            EffectKind::Quorum => "quorum",
            EffectKind::Volume => "volume",
            EffectKind::Service => "service",
            EffectKind::Replicas => "replicas",
            EffectKind::Address => "address",
            EffectKind::Route => "route",
        }
    }
}

impl Effect {
    /// It needs a person unless it has a bound.
    pub fn new(
        kind: EffectKind,
        name: &str,
        bound: Option<Duration>,
        reason: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Effect {
        Effect {
            kind,
            name: name.into(),
            stack: String::new(),
            bound: bound.map(|time| {
                Duration::from_secs(time.as_secs() + u64::from(time.subsec_nanos() > 0))
            }),
            needs_person: bound.is_none(),
            reason: reason.into(),
            remedy: remedy.into(),
        }
    }

    /// What happens, without the cause.
    pub fn summary(&self) -> String {
        let (kind, name) = (self.kind.name(), &self.name);
        let nanos = self
            .bound
            .map(|time| i64::try_from(time.as_nanos()).unwrap_or(i64::MAX));
        match (self.kind, nanos.map(notation::units::format_duration)) {
            (EffectKind::Quorum, _) => "the managers lose their quorum".into(),
            (EffectKind::Replicas, _) => format!("service {name} runs with fewer tasks"),
            (EffectKind::Volume, _) if nanos == Some(0) => format!("volume {name} loses no commit"),
            (EffectKind::Volume, Some(time)) => {
                format!("volume {name} loses up to {time} of writes")
            }
            (EffectKind::Volume, None) => format!("volume {name} loses all its data"),
            (_, Some(time)) => format!("{kind} {name} stops for up to {time}"),
            (_, None) => format!("{kind} {name} stops until you act"),
        }
    }
}

impl WhatIf {
    /// Keeps what a deployer of these stacks may see.
    pub fn confine(&mut self, stacks: &std::collections::BTreeSet<String>) {
        self.notes.clear();
        for host in &mut self.hosts {
            host.effects
                .retain(|effect| crate::stack::is_among(stacks, &effect.stack));
            // A reason may name a path of the host, or another stack's service.
            for effect in host
                .effects
                .iter_mut()
                .filter(|effect| matches!(effect.kind, EffectKind::Volume | EffectKind::Route))
            {
                effect.reason = "an admin can see why".into();
            }
        }
    }
}
