//! Recovery from a lost quorum: one member continues alone with its entire log.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use openraft::{CommittedLeaderId, EntryPayload};

use crate::config::SEGMENT_BYTES;
use crate::inner::REMOVED_MARK;
use crate::open::{self, Opened};
use crate::types::{Entry, LogId, MemberNode, Membership, Vote, members_of};
use crate::wal::{io_error, segment};
use crate::{Member, StartError, WrappingKey};

/// Entries read at a time when searching for the last membership.
const STEP: u64 = 16;

/// Turns the member `old`, whose log and snapshot are in `dir`, into a group whose only member is `me`. Returns the
/// group's other former members.
///
/// **Everything in the log is kept**, including entries not known to be committed: they may have been acknowledged.
/// `me` has a new Raft ID because the others may come back and form their old majority. Their leader's messages are
/// addressed to `old`, and would otherwise overwrite this member's state.
///
/// The change is one synced write, so it is atomic. It is also idempotent.
///
/// # Errors
/// When the directory is in use, has no log, belongs to neither `old` nor `me`, or is damaged, or on a disk error.
pub async fn force_new_group(
    dir: &Path,
    old: u64,
    me: Member,
    wrapping: Option<WrappingKey>,
) -> Result<Vec<Member>, StartError> {
    let directory = dir.to_owned();
    let open = move || open_existing(&directory, old, wrapping.as_ref());
    let opened = isolation::plain::spawn_blocking(open).await;
    let opened = opened.map_err(|error| StartError::Engine(error.to_string()))??;
    let result = hand_over(dir, &opened, old, &me).await;
    let Opened {
        lock,
        wal,
        snapshots,
    } = opened;
    let (sender, closed) = tokio::sync::oneshot::channel();
    wal.close(Box::new(move |result| drop(sender.send(result))));
    // What was written is synced by now.
    let _ = closed.await;
    drop((snapshots, lock));
    result
}

fn open_existing(
    dir: &Path,
    old: u64,
    wrapping: Option<&WrappingKey>,
) -> Result<Opened, StartError> {
    let segments = match segment::list(dir) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
        found => found.map_err(io_error("list", dir))?,
    };
    if segments.is_empty() {
        return Err(StartError::Empty(dir.to_owned()));
    }
    open::open(
        dir,
        old,
        wrapping,
        SEGMENT_BYTES,
        Arc::new(|file| file.sync_data()),
    )
}

async fn hand_over(
    dir: &Path,
    opened: &Opened,
    old: u64,
    me: &Member,
) -> Result<Vec<Member>, StartError> {
    let (found, (_, last)) = (opened.wal.member(), opened.wal.ends());
    let Some(last) = last else {
        return Err(StartError::Empty(dir.to_owned()));
    };
    if found != old && found != me.raft_id {
        return Err(StartError::WrongMember {
            dir: dir.to_owned(),
            found,
            expected: old,
        });
    }
    let before = members_before(opened, me.raft_id)
        .await
        .map_err(io_error("read the log in", dir))?;
    if found == old {
        write(opened, last, me)
            .await
            .map_err(io_error("write the log in", dir))?;
    }
    let mark = dir.join(REMOVED_MARK);
    match std::fs::remove_file(&mark) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            return Err(io_error("remove", &mark)(error));
        }
        _ => {}
    }
    let others = members_of(&before).into_iter();
    Ok(others.filter(|member| member.raft_id != old).collect())
}

/// The newest membership with a member other than `me`.
async fn members_before(opened: &Opened, me: u64) -> std::io::Result<Membership> {
    let (purged, last) = opened.wal.ends();
    let first = purged.map_or(0, |id| id.index + 1);
    let mut end = last.map_or(0, |id| id.index + 1);
    while end > first {
        let start = end.saturating_sub(STEP).max(first);
        for entry in opened
            .wal
            .read(start, end, usize::MAX)
            .await?
            .into_iter()
            .rev()
        {
            if let EntryPayload::Membership(members) = entry.payload
                && members.nodes().any(|(id, _)| *id != me)
            {
                return Ok(members);
            }
        }
        end = start;
    }
    let snapshot = opened.snapshots.current();
    Ok(snapshot
        .map(|snapshot| snapshot.meta.last_membership.membership().clone())
        .unwrap_or_default())
}

async fn write(opened: &Opened, last: LogId, me: &Member) -> std::io::Result<()> {
    let vote = opened.wal.vote().unwrap_or_default();
    let term = vote.leader_id.term.max(last.leader_id.term) + 1;
    let id = me.raft_id;
    let node = MemberNode {
        node_id: me.node_id.clone(),
        addr: me.addr.clone(),
    };
    let entry = Entry {
        log_id: LogId::new(CommittedLeaderId::new(term, id), last.index + 1),
        payload: EntryPayload::Membership(Membership::new(
            vec![BTreeSet::from([id])],
            BTreeMap::from([(id, node)]),
        )),
    };
    let (sender, written) = tokio::sync::oneshot::channel();
    opened.wal.hand_over(
        id,
        Vote::new(term, id),
        entry,
        Box::new(move |result| drop(sender.send(result))),
    );
    written
        .await
        .unwrap_or_else(|_| Err(std::io::Error::other("the log writer has stopped")))
}
