//! A node's swarm state other than its identity and the Raft log. The file is written last on init or join and removed
//! first on leave, so any other files found without it are leftovers and are removed.

use consensus::{Compaction, Member};
use manager::Connector;
use model::ClusterSpec;
use pki::Credentials;
use serde::{Deserialize, Serialize};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const FILE: &str = "state.json";
/// The file that dockerd keeps next to its own `state.json`.
const DOCKER_FILE: &str = "docker-state.json";
/// Raised when an older daemon would misread the file.
const FORMAT: u32 = 1;
const CERTIFICATES: &str = "certificates";
const RAFT: &str = "raft";
const SET_ASIDE: &str = "set-aside";

/// The paths below `data-root/swarm`.
#[derive(Clone, Debug)]
pub(super) struct Paths {
    pub(super) dir: PathBuf,
    /// See [`super::SwarmConfig::standby_dir`].
    pub(super) standby: Option<PathBuf>,
    pub(super) keys: super::keys::Keys,
}

impl Paths {
    pub(super) fn certificates(&self) -> PathBuf {
        self.dir.join(CERTIFICATES)
    }
    pub(super) fn raft(&self) -> PathBuf {
        self.dir.join(RAFT)
    }
    /// The directory for the Raft directories of a manager that could not run.
    pub(super) fn set_aside(&self) -> PathBuf {
        self.dir.join(SET_ASIDE)
    }
    fn file(&self) -> PathBuf {
        self.dir.join(FILE)
    }
}

/// The content of the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct State {
    format: u32,
    /// `host:port` of the node server; managers only.
    pub(super) listen_addr: String,
    /// The `host:port` advertised to other nodes.
    pub(super) advertise_addr: String,
    /// The address for overlay traffic, if it differs from the address at which managers reach this host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) data_path: Option<IpAddr>,
    /// Managers that are known, `host:port`.
    pub(super) managers: Vec<String>,
    /// The highest [epoch](model::backup::Recovery::epoch) that the agent has seen.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) epoch: u64,
    /// Managers only.
    pub(super) raft: Option<RaftState>,
    /// This manager has forced a new cluster, and the others may still be managers in the state.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) alone: bool,
    /// The managers that were left out of the forced cluster and have not been notified yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) deposed: Vec<Deposed>,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// A member of the Raft group that was lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Deposed {
    pub(super) raft_id: u64,
    pub(super) node: String,
    pub(super) addr: String,
}

impl From<Member> for Deposed {
    fn from(member: Member) -> Deposed {
        Deposed {
            raft_id: member.raft_id,
            node: member.node_id,
            addr: member.addr,
        }
    }
}

impl Deposed {
    pub(super) fn member(&self) -> Member {
        Member {
            raft_id: self.raft_id,
            node_id: self.node.clone(),
            addr: self.addr.clone(),
            voter: false,
        }
    }
}

/// A manager's membership in the Raft group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RaftState {
    /// The Raft ID, which is never reused.
    pub(super) id: u64,
    /// Whether the group has added this node. Until then the node keeps trying to join.
    pub(super) joined: bool,
    /// Copied from the cluster's spec.
    pub(super) snapshot_interval: u64,
    /// Copied from the cluster's spec.
    pub(super) log_entries_for_slow_followers: u64,
    /// The Raft ID for a forced new cluster. It takes effect only once the new group is formed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) forced_id: Option<u64>,
}

impl RaftState {
    pub(super) fn new(id: u64, joined: bool, spec: &ClusterSpec) -> RaftState {
        RaftState {
            id,
            joined,
            snapshot_interval: spec.snapshot_interval,
            log_entries_for_slow_followers: spec.log_entries_for_slow_followers,
            forced_id: None,
        }
    }

    pub(super) fn compaction(&self) -> Compaction {
        Compaction {
            snapshot_every: self.snapshot_interval,
            keep_entries: self.log_entries_for_slow_followers,
        }
    }
}

impl State {
    /// Takes the membership in the Raft group from `stored`, unless that has the same ID. Then this state may be the
    /// newer one, because a write has failed.
    pub(super) fn follow_raft_id(&mut self, stored: State) {
        let both = self.raft.as_ref().zip(stored.raft.as_ref());
        let is_same = both.is_some_and(|(own, it)| own.id == it.id || Some(own.id) == it.forced_id);
        if !is_same {
            (self.raft, self.alone, self.deposed) = (stored.raft, stored.alone, stored.deposed);
        }
    }

    pub(super) fn raft_id(&self) -> Option<u64> {
        self.raft.as_ref().map(|raft| raft.id)
    }

    /// The advertised address, without its port.
    pub(super) fn advertised(&self) -> Option<IpAddr> {
        Some(self.advertise_addr.parse::<SocketAddr>().ok()?.ip())
    }

    /// Changes the advertised address. Overlay traffic follows if it used the old one.
    pub(super) fn advertise(&mut self, new: SocketAddr) {
        if self.data_path.is_some() && self.data_path == self.advertised() {
            self.data_path = Some(new.ip()).filter(|new| manager::is_local(*new));
        }
        self.advertise_addr = new.to_string();
    }

    /// Creates a connector to the managers, including this node's own.
    pub(super) fn connector(&self, credentials: &Arc<Credentials>) -> Connector {
        let connector = Connector::new(Arc::clone(credentials));
        match self.raft {
            Some(_) => connector.with_own(&self.advertise_addr, &self.listen_addr),
            None => connector,
        }
    }

    pub(super) fn new(listen: String, advertise: String, managers: Vec<String>) -> State {
        State {
            format: FORMAT,
            listen_addr: listen,
            advertise_addr: advertise,
            data_path: None,
            managers,
            epoch: 0,
            raft: None,
            alone: false,
            deposed: Vec::new(),
        }
    }

    /// Reads the file, if it exists.
    pub(super) fn load(paths: &Paths) -> io::Result<Option<State>> {
        let Some(text) = disk::read_if_exists(&paths.file())? else {
            return Ok(None);
        };
        let state: State =
            serde_json::from_str(&text).map_err(|e| unreadable(&paths.file(), &e))?;
        if state.format != FORMAT {
            let text = format!("format {} is unknown", state.format);
            return Err(unreadable(&paths.file(), &text));
        }
        Ok(Some(state))
    }

    pub(super) fn store(&self, paths: &Paths) -> io::Result<()> {
        disk::create_private_dir(&paths.dir)?;
        let text = serde_json::to_string_pretty(self).map_err(io::Error::other)?;
        disk::replace(&paths.file(), 0o600).write(text)
    }
}

fn unreadable(path: &Path, why: &dyn std::fmt::Display) -> io::Error {
    let text = format!("cannot read {}: {why}", path.display());
    io::Error::new(io::ErrorKind::InvalidData, text)
}

/// Removes all swarm state, starting with the state file.
pub(super) fn wipe(paths: &Paths) -> io::Result<()> {
    if paths.dir.join(DOCKER_FILE).try_exists()? {
        return Err(io::Error::other(format!(
            "{} holds Docker's swarm state and was not modified: give this daemon a data-root of its own",
            paths.dir.display()
        )));
    }
    match std::fs::remove_file(paths.file()) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
        _ => {}
    }
    paths.forget_keys()?;
    remove_dir(&paths.dir)
}

/// Removes a directory recursively, if it exists.
pub(super) fn remove_dir(path: &std::path::Path) -> io::Result<()> {
    match rooted::remove_tree(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
