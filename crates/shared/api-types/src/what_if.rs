//! What the loss of a host would do, which Docker cannot tell.

use crate::macros::go_json;

go_json! {
    /// What the loss of each of some hosts would do.
    pub struct WhatIf {
        hosts: Vec<HostLoss> = "Hosts",
        /// The number of hosts without an answer, because the swarm is too large.
        unexamined: u64 = "Unexamined" omitempty,
        /// What the swarm cannot know.
        notes: Vec<String> = "Notes" omitempty,
    }

    /// What follows if one host loses power and stays off.
    pub struct HostLoss {
        node_id: String = "NodeID",
        host: String = "Host",
        /// Those that need a person come first.
        effects: Vec<Effect> = "Effects",
        /// The number of further effects.
        omitted: u64 = "Omitted" omitempty,
    }

    /// What happens to one object.
    pub struct Effect {
        /// `quorum`, `volume`, `service`, `replicas`, `address` or `route`.
        kind: String = "Kind",
        name: String = "Name" omitempty,
        stack: String = "Stack" omitempty,
        /// The longest outage, or for a volume the longest time whose writes are lost. Absent if there is no limit.
        seconds: Option<u64> = "Seconds" omitempty,
        /// Whether the swarm does not recover by itself.
        needs_person: bool = "NeedsPerson",
        /// What happens, in words.
        summary: String = "Summary",
        reason: String = "Reason",
        /// What to change beforehand.
        remedy: String = "Remedy" omitempty,
    }
}
