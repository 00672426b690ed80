//! The probes that `swarm doctor` requests from hosts, their results, and the diagnosis.

use crate::{TaskId, Timestamp};
use std::fmt;
use std::net::{IpAddr, SocketAddr};

/// The probes that one host must run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Examination {
    /// Identifies the examination. It is also the VNI on which tunnels are probed; user networks have higher ones.
    pub number: u32,
    /// The index of the probing host in `hosts`.
    pub place: usize,
    /// The address at which each host receives overlay traffic.
    pub hosts: Vec<IpAddr>,
    /// The UDP port of tunnels, on all hosts.
    pub data_port: u16,
    /// Whether to also probe the port of encrypted tunnels.
    pub encrypted: bool,
    /// The addresses to connect to over TCP.
    pub connect: Vec<SocketAddr>,
    /// The keys of nodes that take no part, and have the address of a host that does, as after it has joined again.
    pub former_keys: Vec<crate::network::TunnelKey>,
}

/// The results of one host's probes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Symptoms {
    /// The host's clock when it finished probing.
    pub clock: Timestamp,
    /// The traffic received through tunnels, or the reason why the host cannot create tunnels.
    pub tunnels: Result<Tunnels, String>,
    /// By host index, whether packets arrived at the port of encrypted tunnels. `None` if the host has no such tunnels.
    pub encrypted: Option<Vec<bool>>,
    /// The traffic received through the encrypted tunnels.
    pub decrypted: Decrypted,
    /// The outcome of each connection attempt, in the order of the request.
    pub connections: Vec<Reached>,
    /// The number of containers whose resolver was queried.
    pub resolvers: usize,
    /// The tasks whose resolver did not answer.
    pub silent_resolvers: Vec<TaskId>,
    /// The problems that the host's daemon knows of. `None` from versions that do not report them.
    pub problems: Option<Vec<Problem>>,
}

/// The result of a probe inside the encrypted tunnels. Hosts are identified by index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decrypted {
    /// Hosts that this one has a tunnel to, and has probed.
    pub peers: Vec<usize>,
    /// The peers whose probes arrived.
    pub heard: Vec<usize>,
    /// Those of them whose packets of the maximum size did not.
    pub lost_large: Vec<usize>,
}

/// A problem that a daemon knows of on its own host, for `info`, `swarm doctor` and the leader's list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// Whether it breaks services now.
    pub severe: bool,
    /// The check that it belongs to, as in [`Finding::check`].
    pub check: String,
    /// The published TCP port that does not answer because of it.
    pub port: Option<u16>,
    /// What is wrong.
    pub problem: String,
    /// How to fix it.
    pub remedy: String,
}

impl Problem {
    /// The check of overlay networks that a host could not set up.
    pub const NETWORKS: &str = "networks";
    /// The check of a daemon that has not taken its role in the swarm.
    pub const ROLE: &str = "node";
    /// The check of the data root's free space.
    pub const DISK: &str = "disk";
    /// The check of a data root that returns errors.
    pub const STORAGE: &str = "storage";
    /// The check of a host's router.
    pub const ROUTES: &str = "routes";
    /// The check of nodes' certificates.
    pub const CERTIFICATES: &str = "certificates";
    /// The check of processes that run another version than their daemon. Its problems are only notes.
    pub const PROCESSES: &str = "processes";

    /// A problem that breaks services now.
    pub fn severe(check: &str, problem: impl Into<String>, remedy: impl Into<String>) -> Problem {
        Problem {
            severe: true,
            check: check.to_owned(),
            port: None,
            problem: problem.into(),
            remedy: remedy.into(),
        }
    }

    /// A problem that may cause harm later, or only to some clients.
    pub fn warning(check: &str, problem: impl Into<String>, remedy: impl Into<String>) -> Problem {
        Problem {
            severe: false,
            ..Problem::severe(check, problem, remedy)
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.problem, self.remedy)
    }
}

/// A host's end of all tunnels.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tunnels {
    /// The device through which tunnel traffic leaves.
    pub device: String,
    /// The device's MTU.
    pub mtu: u32,
    /// The traffic received from each host, by index. Empty if this host was too busy to listen.
    pub heard: Vec<Heard>,
}

/// The probes that arrived from another host through the tunnels.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Heard {
    /// Small packets that need no checksum calculation.
    pub small: bool,
    /// Small packets with a checksum.
    pub summed: bool,
    /// Unfragmented packets of the maximum size.
    pub large: bool,
    /// A TCP connection with all of its data.
    pub stream: bool,
}

/// The outcome of a connection attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reached {
    /// It was accepted.
    Answered,
    /// It was refused immediately.
    Refused,
    /// There was no response.
    Silent,
}

/// The result of an examination.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diagnosis {
    /// The hosts that took part, by name.
    pub hosts: Vec<String>,
    /// Descriptions of the checks that ran.
    pub checked: Vec<String>,
    /// The problems found, most severe first.
    pub findings: Vec<Finding>,
    /// The checks that were skipped, each with the reason.
    pub unchecked: Vec<String>,
}

/// A problem that an examination found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// Whether it breaks services now, rather than later.
    pub severe: bool,
    /// The one-word name of the check.
    pub check: String,
    /// The hosts that it was seen from, by name; empty when it is about one host alone.
    pub from: Vec<String>,
    /// The hosts that it is about.
    pub to: Vec<String>,
    /// What is wrong.
    pub problem: String,
    /// How to fix it.
    pub remedy: String,
}
