//! A new group with one member, whose state begins as a given snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use openraft::CommittedLeaderId;

use crate::open::{self, Opened};
use crate::types::{LogId, MemberNode, Membership, SnapshotMeta, StoredMembership, Vote};
use crate::wal::io_error;
use crate::{Config, StartError};

/// Fills the empty directory in `config`, so that its member starts alone with `snapshot` as its state at `index`.
/// Blocking. After a failure or a crash, the directory must be removed.
///
/// The term is `index` too. A former member compares terms to believe that it was removed, and the last term of the lost
/// group is not known.
///
/// # Errors
/// When the directory is in use, or on a disk error.
pub fn seed_group(config: &Config, index: u64, snapshot: &[u8]) -> Result<(), StartError> {
    let Opened {
        lock,
        wal,
        snapshots,
    } = open::member(config, Arc::new(|file| file.sync_data()))?;
    let id = config.me.raft_id;
    let last = Some(LogId::new(CommittedLeaderId::new(index, id), index));
    let node = MemberNode {
        node_id: config.me.node_id.clone(),
        addr: config.me.addr.clone(),
    };
    let members = Membership::new(vec![BTreeSet::from([id])], BTreeMap::from([(id, node)]));
    let meta = SnapshotMeta {
        last_log_id: last,
        last_membership: StoredMembership::new(last, members),
        snapshot_id: format!("seed-{index}"),
    };
    let (sender, results) = std::sync::mpsc::channel();
    let voted = sender.clone();
    wal.save_vote(
        Vote::new(index, id),
        Box::new(move |result| drop(voted.send(result))),
    );
    wal.close(Box::new(move |result| drop(sender.send(result))));
    let results: Vec<io::Result<()>> = results.iter().collect();
    let written = results.into_iter().collect::<io::Result<()>>();
    let written = written.and_then(|()| snapshots.save(meta, snapshot).map(drop));
    drop((snapshots, lock));
    written.map_err(io_error("write the state in", &config.dir))
}
