//! The encryption of all overlay networks, which is switched while they carry traffic.
//!
//! The swarm passes through the stages in order, in either direction. Hosts at neighbouring stages understand each
//! other, and the leader takes the next only when all have reached the present one.

use crate::network::ENCRYPTED;
use crate::{ClusterSpec, NetworkSpec, Node, NodeId};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The option by which a network's fact tells the stage, and the one that marks an [`ENCRYPTED`] of the swarm.
const STAGE: &str = "starling.encryption";
const INHERITED: &str = "starling.encryption.inherited";
/// The label of the swarm that has its [`Choice`]. Unlike a field, it can be stored under a hold at any version.
const CHOICE_LABEL: &str = "starling.encrypt";
/// The label of a new node with a public address that the leader has paused until traffic is encrypted.
pub const WAITING_LABEL: &str = "starling.awaits-encryption";

/// Who has decided on [`ClusterSpec::encrypt`], where that makes a difference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Choice {
    /// An operator has turned it off, so a public address does not turn it on.
    Declined,
    /// The leader has turned it on for a public address. Nobody has been told to open its port.
    Automatic,
}

impl Choice {
    fn name(self) -> &'static str {
        match self {
            Choice::Declined => "false",
            Choice::Automatic => "auto",
        }
    }
}

impl ClusterSpec {
    /// Who has decided on its encryption.
    pub fn encryption_choice(&self) -> Option<Choice> {
        let choice = match self.encrypt {
            true => Choice::Automatic,
            false => Choice::Declined,
        };
        (self.labels.get(CHOICE_LABEL)? == choice.name()).then_some(choice)
    }

    /// Records who has decided on its encryption.
    pub fn set_encryption_choice(&mut self, choice: Option<Choice>) {
        match choice {
            Some(it) => self.labels.insert(CHOICE_LABEL.into(), it.name().into()),
            None => self.labels.remove(CHOICE_LABEL),
        };
    }
}

impl Node {
    /// Whether its tasks' traffic may cross the internet.
    pub fn is_public(&self) -> bool {
        self.data_path().is_some_and(is_public)
    }
}

/// A stage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Encryption {
    /// Only networks with their own option are encrypted.
    #[default]
    Off,
    /// Hosts send plain packets, and accept both kinds.
    Accepting,
    /// Hosts send encrypted packets, and accept both kinds.
    Sending,
    /// Hosts send and accept only encrypted packets.
    On,
}

impl Encryption {
    const ALL: [Encryption; 4] = [Self::Off, Self::Accepting, Self::Sending, Self::On];

    /// The stage at which a swarm with this setting stays.
    pub fn of(encrypt: bool) -> Encryption {
        if encrypt { Self::On } else { Self::Off }
    }

    /// Its name in the API.
    pub fn name(self) -> &'static str {
        ["off", "accepting", "sending", "on"][self as usize]
    }

    /// The next stage for this setting, if there is one.
    pub fn next(self, encrypt: bool) -> Option<Encryption> {
        let next = (self as usize).checked_add_signed(if encrypt { 1 } else { -1 })?;
        Self::ALL.get(next).copied()
    }

    /// Whether hosts have both kinds of tunnels. The kind on which they do not send is the spare.
    pub fn is_switching(self) -> bool {
        matches!(self, Self::Accepting | Self::Sending)
    }
}

impl NetworkSpec {
    /// The spec that hosts get at this stage. It uses Docker's option, so that an older node can join an encrypted swarm.
    #[must_use]
    pub fn at_stage(&self, stage: Encryption) -> NetworkSpec {
        let mut spec = self.clone();
        let options = &mut spec.driver.options;
        options.retain(|key, _| key != STAGE && key != INHERITED);
        if stage != Encryption::Off {
            options.insert(STAGE.into(), stage.name().into());
            if !self.is_encrypted() {
                options.insert(INHERITED.into(), String::new());
                options.extend(
                    (stage >= Encryption::Sending).then(|| (ENCRYPTED.into(), String::new())),
                );
            }
        }
        spec
    }

    /// The stage in a result of [`NetworkSpec::at_stage`].
    pub fn swarm_stage(&self) -> Encryption {
        let name = self.driver.options.get(STAGE).map(String::as_str);
        Encryption::ALL
            .into_iter()
            .find(|it| Some(it.name()) == name)
            .unwrap_or_default()
    }

    /// The same, but `Off` for a network with its own option, which no stage changes.
    pub fn stage(&self) -> Encryption {
        match self.driver.options.contains_key(INHERITED) {
            true => self.swarm_stage(),
            false => Encryption::Off,
        }
    }
}

/// What a host has found by probing the others through the tunnels of the ingress network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reach {
    /// The swarm's stage during the probes.
    pub stage: Encryption,
    /// Whether those tunnels are encrypted.
    pub is_encrypted: bool,
    /// Their UDP port; 0 while the host has no ingress network.
    pub port: u16,
    /// Whether some host has neither answered nor counts as silent yet.
    pub is_pending: bool,
    /// The nodes that have missed the last few probes.
    pub avoided: BTreeSet<NodeId>,
    /// Those that have been silent for seconds, with their addresses.
    pub silent: Vec<(NodeId, IpAddr)>,
    /// The address by which the others know this host. A node that it was before may still have it too.
    pub own_host: Option<IpAddr>,
    /// Whether there are several other hosts, and all are silent.
    pub is_cut_off: bool,
    /// Whether all hosts that answer also do through the spare tunnels.
    pub spare_works: bool,
    /// The nodes that answer, but have not for seconds through the spare tunnels.
    pub blocked: Vec<NodeId>,
}

/// Whether packets to this address may cross the internet. The ranges for documentation stand for such addresses.
pub fn is_public(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(it) => {
            // Carrier-grade NAT, which VPNs use too, and the range for benchmarks.
            let is_reserved = matches!(
                it.octets(),
                [0 | 224.., ..] | [100, 64..128, ..] | [198, 18 | 19, ..]
            );
            !(is_reserved || it.is_private() || it.is_loopback() || it.is_link_local())
        }
        IpAddr::V6(it) => it.segments()[0] >> 13 == 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_with_its_own_option_is_encrypted_at_every_stage_and_no_user_sets_one() {
        let mut own = NetworkSpec::default().at_stage(Encryption::Accepting);
        own.driver.options.insert(ENCRYPTED.into(), String::new());
        for stage in Encryption::ALL {
            let [own, plain] = [&own, &NetworkSpec::default()].map(|it| it.at_stage(stage));
            assert_eq!(
                (own.is_encrypted(), own.stage(), own.swarm_stage()),
                (true, Encryption::Off, stage)
            );
            assert_eq!(
                (plain.is_encrypted(), plain.stage()),
                (stage >= Encryption::Sending, stage)
            );
        }
    }

    #[test]
    fn private_and_shared_ranges_are_not_public() {
        for address in [
            "10.0.0.1",
            "172.16.0.1",
            "192.168.0.1",
            "100.64.0.1",
            "127.0.0.1",
            "fd00::1",
            "::1",
            "::ffff:10.0.0.1",
        ] {
            assert!(!is_public(address.parse().unwrap()), "{address}");
        }
        for address in ["203.0.113.1", "198.51.100.1", "2001:db8::1"] {
            assert!(is_public(address.parse().unwrap()), "{address}");
        }
    }
}
