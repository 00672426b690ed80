//! What `swarm doctor` asks hosts to try, what they saw, and what that means.

use crate::{TaskId, Timestamp};
use std::fmt;
use std::net::{IpAddr, SocketAddr};

/// What one host is to try.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Examination {
    /// Names it. It is also the number of the network on which tunnels are tried: those of users are higher.
    pub number: u32,
    /// The asked host's place among `hosts`.
    pub place: usize,
    /// Where each host takes packets of overlays.
    pub hosts: Vec<IpAddr>,
    /// The UDP port of tunnels, on all hosts.
    pub data_port: u16,
    /// The port of encrypted tunnels is tried, too.
    pub encrypted: bool,
    /// Where to connect to by TCP.
    pub connect: Vec<SocketAddr>,
}

/// What one host saw.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Symptoms {
    /// Its clock, when it had seen everything.
    pub clock: Timestamp,
    /// What came through tunnels, or why it can have none.
    pub tunnels: Result<Tunnels, String>,
    /// Hosts whose packets came to the port of encrypted tunnels, by place. None when it has no such tunnels.
    pub encrypted: Option<Vec<bool>>,
    /// What came through the encrypted tunnels.
    pub decrypted: Decrypted,
    /// What became of each connection, in the order of the question.
    pub connections: Vec<Reached>,
    /// Containers whose resolver was asked.
    pub resolvers: usize,
    /// Those of them that got no answer.
    pub silent_resolvers: Vec<TaskId>,
    /// What its daemon knows to be wrong. None from versions that do not say.
    pub problems: Option<Vec<Problem>>,
}

/// The result of a probe inside of the encrypted tunnels. Hosts are named by their place.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decrypted {
    /// Hosts that this one has a tunnel to, and has probed.
    pub peers: Vec<usize>,
    /// Those whose probes arrived.
    pub heard: Vec<usize>,
}

/// Something that a daemon knows to be wrong on its own host, for `info` and `swarm doctor`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// It breaks services now.
    pub severe: bool,
    /// What it is about, as in [`Finding::check`].
    pub check: String,
    /// The published TCP port that does not answer because of it.
    pub port: Option<u16>,
    /// What is wrong.
    pub problem: String,
    /// What helps.
    pub remedy: String,
}

impl Problem {
    /// The check of overlay networks that a host could not set up.
    pub const NETWORKS: &str = "networks";

    /// One that breaks services now.
    pub fn severe(check: &str, problem: impl Into<String>, remedy: impl Into<String>) -> Problem {
        Problem {
            severe: true,
            check: check.to_owned(),
            port: None,
            problem: problem.into(),
            remedy: remedy.into(),
        }
    }

    /// One that may do harm later, or to some clients only.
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
    /// The device that they leave by.
    pub device: String,
    /// Its largest packet.
    pub mtu: u32,
    /// What came from each host, by place. Empty when it was too busy to listen.
    pub heard: Vec<Heard>,
}

/// What came from another host through the tunnels.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Heard {
    /// Small packets that nobody had to calculate a checksum for.
    pub small: bool,
    /// Small packets with a checksum.
    pub summed: bool,
    /// Packets as large as they may be, in one piece.
    pub large: bool,
    /// A connection by TCP with all that was sent on it.
    pub stream: bool,
}

/// What became of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reached {
    /// Somebody took it.
    Answered,
    /// It was refused at once.
    Refused,
    /// Nobody said anything.
    Silent,
}

/// What an examination has shown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diagnosis {
    /// The hosts that took part, by name.
    pub hosts: Vec<String>,
    /// What was looked at, in words.
    pub checked: Vec<String>,
    /// What is wrong, the worst first.
    pub findings: Vec<Finding>,
    /// What was not looked at, each with the reason.
    pub unchecked: Vec<String>,
}

/// Something that is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// It breaks services now; otherwise it is a matter of time.
    pub severe: bool,
    /// What was looked at, in one word.
    pub check: String,
    /// The hosts that it was seen from, by name; empty when it is about one host alone.
    pub from: Vec<String>,
    /// The hosts that it is about.
    pub to: Vec<String>,
    /// What is wrong.
    pub problem: String,
    /// What helps.
    pub remedy: String,
}
